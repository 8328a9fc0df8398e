package floating

import (
	"fmt"
	"log/slog"
	"math"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/overlay/floating"
)

// cluster has a running candidateLoop, the nodes n1, n2 and so on, and the address "a".
type cluster struct {
	*testing.T
	store    *store.Store
	proposer *storetest.Proposer
}

func simulate(t *testing.T, nodes int, test func(cluster)) {
	synctest.Test(t, func(t *testing.T) {
		s, p := storetest.New()
		c := cluster{t, s, p}
		c.do(func(tx *store.Tx) {
			tx.Create(&store.Cluster{Level: store.Capability})
			tx.Create(&store.Network{Network: swarm.Network{ID: "ingress", Spec: swarm.NetworkSpec{Ingress: true}}})
			for i := range nodes {
				n := &store.Node{}
				n.ID, n.Status.State = fmt.Sprint("n", i+1), swarm.NodeStateReady
				n.Description.Hostname = n.ID
				tx.Create(n)
			}
		})
		c.add("a")
		go newCandidateLoop(s, p, slog.New(slog.DiscardHandler)).Run(t.Context())
		synctest.Wait()
		test(c)
	})
}

func (c cluster) do(fn func(*store.Tx)) {
	storetest.Do(c, c.store, c.proposer, fn)
	synctest.Wait()
}

func addrOf(id string) netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, id[0]}) }

func (c cluster) add(id string) {
	c.do(func(tx *store.Tx) { tx.Create(&store.Address{Address: floating.Address{ID: id, Addr: addrOf(id)}}) })
}

func (c cluster) get(id string) (a *store.Address) {
	c.store.View(func(v *store.View) { a = v.Address(addrOf(id)) })
	return a
}

func (c cluster) edit(fn func(*store.Address)) {
	a := *c.get("a")
	fn(&a)
	c.do(func(tx *store.Tx) { tx.Update(&a) })
}

func (c cluster) node(id string, fn func(*store.Node)) {
	c.do(func(tx *store.Tx) { n := *tx.Node(id); fn(&n); tx.Update(&n) })
}

// say lets a node, or all if it is "*", report a status. The default ID is "a".
func (c cluster) say(node string, s floating.Status) {
	if s.ID == "" {
		s.ID = "a"
	}
	c.do(func(tx *store.Tx) {
		for _, n := range tx.Nodes() {
			all := []floating.Status{s}
			if old := tx.AddressReport(n.ID); old != nil {
				all = append(all, old.Statuses...)
			}
			if node == "*" || node == n.ID {
				Record(tx, n.ID, AddressReport{Statuses: all})
			}
		}
	})
}

func (c cluster) take(id, node string, term uint64) {
	c.say(node, floating.Status{ID: id, Holds: true, Claim: floating.Ownership{Node: node, Term: term}})
}

func (c cluster) want(what string, got any, want string) {
	c.Helper()
	if fmt.Sprint(got) != want {
		c.Errorf("%s: got %v, want %s", what, got, want)
	}
}

func down(n *store.Node)  { n.Status.State = swarm.NodeStateDown }
func drain(n *store.Node) { n.Spec.Availability = swarm.NodeAvailabilityDrain }

func TestCandidates(t *testing.T) {
	for name, test := range map[string]struct {
		change          func(*store.Node)
		standby, holder string
	}{
		"down":     {down, "[n2 n3 n1]", "[n2 n3 n1]"},
		"paused":   {func(n *store.Node) { n.Spec.Availability = swarm.NodeAvailabilityPause }, "[n2 n3]", "[n2 n3]"},
		"drained":  {drain, "[n2 n3]", "[n3]"},
		"stopping": {func(n *store.Node) { n.Stopping = true }, "[n2 n3]", "[n3]"},
		"label":    {func(n *store.Node) { n.Spec.Labels = map[string]string{"edge": "no"} }, "[n2 n3]", "[n3]"},
	} {
		simulate(t, 3, func(c cluster) {
			c.edit(func(a *store.Address) { a.Constraints = []string{"node.labels.edge!=no"} })
			c.say("*", floating.Status{})
			c.take("a", "n2", 1)
			c.node("n1", test.change)
			c.want(name+" standby", c.get("a").Candidates, test.standby)
			c.node("n2", test.change)
			c.want(name+" holder", c.get("a").Candidates, test.holder)
		})
	}
}

func TestCandidatesAmongManyNodes(t *testing.T) {
	simulate(t, 1000, func(c cluster) {
		c.say("*", floating.Status{Problem: "not on the link"})
		c.say("n777", floating.Status{})
		c.want("candidates", c.get("a").Candidates, "[n777]")
		c.say("*", floating.Status{})
		first := c.get("a").Candidates[0]
		c.node(first, down)
		if now := c.get("a").Candidates; len(now) != floating.MaxCandidates || slices.Contains(now, first) {
			t.Errorf("candidates %v, want a full list without %s", now, first)
		}
	})
}

// A node forgets that its hook has failed once it is no candidate. It would come and go for ever.
func TestReplacedCandidateReturnsOnlyAsTheHolder(t *testing.T) {
	simulate(t, 20, func(c cluster) {
		c.say("*", floating.Status{})
		first := c.get("a").Candidates[0]
		c.say(first, floating.Status{Problem: "hook failed"})
		before := fmt.Sprint(c.get("a").Candidates)
		c.say(first, floating.Status{})
		c.want("candidates", c.get("a").Candidates, before)
		c.take("a", first, 1)
		c.want("holder", c.get("a").Last.Node, first)
	})
}

func TestAddressesSpread(t *testing.T) {
	simulate(t, 3, func(c cluster) {
		ids := strings.Fields("a b c d e f")
		for _, id := range ids {
			if id != "a" {
				c.add(id)
			}
			c.say("*", floating.Status{ID: id})
			c.take(id, c.get(id).Candidates[0], 1)
		}
		var got [][]string
		for _, id := range ids {
			got = append(got, c.get(id).Candidates[:2])
		}
		c.want("holders and successors", got, "[[n1 n2] [n2 n1] [n3 n1] [n1 n3] [n2 n3] [n3 n2]]")
	})
}

func TestNodesSpeakOnlyForThemselves(t *testing.T) {
	simulate(t, 3, func(c cluster) {
		c.node("n3", drain)
		c.say("*", floating.Status{})
		c.take("a", "n1", 1)
		c.take("a", "n3", 5)
		c.say("n2", floating.Status{Holds: true, Claim: floating.Ownership{Node: "n3", Term: 6}, Problem: strings.Repeat("\x1b\n", 1<<20)})
		c.say("n2", floating.Status{ID: "unknown"})
		c.want("claim", c.get("a").Last, "{n1 1}")
		c.store.View(func(v *store.View) {
			if s := v.AddressReport("n2").Statuses; len(s) != 1 || len(s[0].Problem) > 400 || strings.ContainsAny(s[0].Problem, "\x1b\n") {
				t.Errorf("stored %.500q, want one short, printable status", fmt.Sprint(s))
			}
		})
		c.take("a", "n2", math.MaxUint64)
		c.take("a", "n1", c.get("a").Last.Term+1)
		c.want("holder after an absurd term", c.get("a").Last.Node, "n1")
	})
}

func TestDrainWaitsForTheAddress(t *testing.T) {
	for name, end := range map[string]func(cluster){
		"moved":        func(c cluster) { c.take("a", "n2", 2) },
		"no successor": func(c cluster) { c.node("n2", down) },
		"stuck":        func(cluster) { time.Sleep(drainTime + time.Second) },
		"removed":      func(c cluster) { c.do(func(tx *store.Tx) { tx.Remove(tx.Addresses()[0]) }) },
	} {
		simulate(t, 2, func(c cluster) {
			c.say("*", floating.Status{})
			c.take("a", "n1", 1)
			c.node("n1", drain)
			c.store.View(func(v *store.View) { c.want("tasks stay", placement.Usable(v.Node("n1")), "true") })
			end(c)
			c.store.View(func(v *store.View) { c.want(name+": tasks stay", placement.Usable(v.Node("n1")), "false") })
		})
	}
}

func TestAbandonedCreation(t *testing.T) {
	simulate(t, 2, func(c cluster) {
		c.edit(func(a *store.Address) { a.Pending = true })
		c.say("n1", floating.Status{})
		c.want("candidates while n2 is silent", c.get("a").Candidates, "[]")
		time.Sleep(reportTime + time.Second)
		c.want("candidates later", c.get("a").Candidates, "[n1]")
		time.Sleep(Timeout(&store.Address{}) + abandonAfter)
		c.store.View(func(v *store.View) { c.want("objects left", len(v.Addresses())+len(v.AddressReports()), "0") })
	})
}

func TestStoredSummaryAfterPowerCuts(t *testing.T) {
	simulate(t, 2, func(c cluster) {
		state := func() (out string) {
			c.store.View(func(v *store.View) { s := Summarize(v, v.Addresses()[0], nil); out = s.State + " " + s.Node })
			return out
		}
		c.say("*", floating.Status{})
		c.take("a", "n1", 1)
		c.take("a", "n2", 2)
		c.want("before n1 is known to be down", state(), "active n2")
		c.node("n2", down)
		c.want("without both", state(), "unknown ")
	})
}
