package conditions

import (
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

func TestBrokenLink(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.set(func(m *machine) { m.suspected, m.unreached, m.givenUp = true, true, true })
		c.stays(time.Minute, "")
		c.set(func(m *machine) { m.givenUp = false })
		c.becomes(store.LinkBroken)
		c.set(func(m *machine) { m.suspected = false }) // other nodes vouch for it
		c.restart()
		c.stays(5*time.Minute, store.LinkBroken)
		c.set(func(m *machine) { m.unreached = false })
		c.becomes("")
	})
}

func TestBrokenPathOutlastsARestart(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.set(func(m *machine) { m.paths = map[string]doctor.LinkFault{"n2": {Kind: doctor.FaultSilent, Port: 4789}} })
		c.becomes(store.LinkBroken)
		c.stop()
		c.set(func(m *machine) { m.paths = nil })
		c.restart()
		c.stays(5*time.Minute, store.LinkBroken)
		c.set(func(m *machine) { m.paths = nil })
		c.becomes("")
	})
}

func TestConnectedLinksAreOneProblem(t *testing.T) {
	inCluster(t, func(c *cluster) {
		closed := doctor.LinkFault{Kind: doctor.FaultSilent, Port: 4789}.Encode()
		report := func(node, peer string) {
			n := &store.Node{}
			n.ID, n.Status.State = node, swarm.NodeStateReady
			n.Description = store.WithVersion(n.Description, "test")
			storetest.Create(t, c.store, c.raft, n, &store.Conditions{
				NodeID: node, List: []store.Condition{{Type: store.LinkBroken, Name: peer, Error: closed}},
			})
		}
		report("n3", "n2")
		c.becomes(store.LinkBroken)
		for _, node := range []string{"n4", "n5", "n6"} {
			report(node, "n3")
		}
		report("n7", "n6")
		c.stays(time.Minute, store.LinkBroken)
	})
}

func TestServiceProblemPointsToTheLink(t *testing.T) {
	inCluster(t, func(c *cluster) {
		for c.reasons() == "" {
			c.set(requests(0, 100))
			time.Sleep(interval)
		}
		c.set(func(m *machine) { m.paths = map[string]doctor.LinkFault{"n2": {Kind: doctor.FaultSilent, Port: 4789}} })
		for range 6 {
			c.set(requests(0, 100))
			time.Sleep(interval)
		}
		c.store.View(func(v *store.View) {
			for _, p := range v.Problems() {
				if !strings.Contains(p.Advice, "UDP port 4789") || len(v.Problems()) != 2 {
					t.Errorf("of %d problems, one has the advice %q", len(v.Problems()), p.Advice)
				}
			}
		})
	})
}
