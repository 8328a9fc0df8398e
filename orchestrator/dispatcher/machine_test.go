package dispatcher

import (
	"context"
	"errors"
	"net/netip"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

func TestCheckMachine(t *testing.T) {
	w := newTestCluster(t)
	home, other := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
	w.Change(func(tx *store.Tx) {
		for _, state := range []swarm.NodeState{swarm.NodeStateReady, swarm.NodeStateDown} {
			tx.Create(&store.Node{DataAddr: home, Node: swarm.Node{ID: string(state), Status: swarm.NodeStatus{State: state}}})
		}
	})
	same := protocol.SessionRequest{DataAddr: home}
	moved := protocol.SessionRequest{DataAddr: other, Moved: true}
	booted := moved
	booted.Resumed = true
	for name, c := range map[string]struct {
		node     string
		req      protocol.SessionRequest
		from     netip.Addr
		responds bool
		want     error
	}{
		"the same machine":          {"ready", same, home, true, nil},
		"a new lease":               {"ready", moved, other, false, nil},
		"a clone":                   {"ready", booted, other, true, rpc.ErrClone},
		"a clone behind NAT":        {"ready", same, other, true, rpc.ErrClone},
		"a reboot within the lease": {"ready", booted, other, false, nil},
		"after the lease":           {"down", booted, other, false, nil},
	} {
		cfg := Config{
			Responds:    func(context.Context, string) bool { return c.responds },
			ReportClone: func(context.Context, string, netip.Addr) error { return nil },
		}
		cfg.Store = w.Store
		if err := New(cfg).checkMachine(t.Context(), c.node, c.req, c.from); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}
