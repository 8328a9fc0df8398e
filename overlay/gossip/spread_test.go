package gossip

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/test/support/eventually"
)

func TestUpdatesDoNotWaitForTicks(t *testing.T) {
	c := newCluster(t, 3)
	c.tune = func(m *memberlist.Config) {
		m.ProbeInterval, m.GossipInterval, m.PushPullInterval = time.Hour, time.Hour, time.Hour
	}
	c.startAll()
	n := c.nodes[0]
	n.leaving.Store(true)
	_ = n.memberlist().UpdateNode(time.Millisecond) // times out, unless spread has sent the update by then
	tick.Wake(n.updates)
	eventually.Within(10*time.Second).NoError(c.t, "others have heard the news", func() error {
		for _, other := range c.nodes[1:] {
			if !leaving(other.memberlist())[n.cfg.NodeID] {
				return errors.New("one has not")
			}
		}
		return nil
	})
}
