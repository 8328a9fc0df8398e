package dispatcher

import (
	"errors"
	"net/netip"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

func TestNodesThatAreTooOldGetNoSession(t *testing.T) {
	w := newTestCluster(t)
	home, other := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
	w.Change(func(tx *store.Tx) {
		n := *tx.Node("n2")
		n.DataAddr, n.Description = home, current(n.Description)
		tx.Update(&n)
	})
	n := w.serveNode(Config{}, "n2")
	for _, addr := range []netip.Addr{other, home} {
		req := protocol.SessionRequest{DataAddr: addr}
		req.Description.Engine.Labels = map[string]string{label.Capability: "4", label.Version: "0.0.0~1"}
		_, err := n.client.Open(t.Context(), n.addr, protocol.PathSession, req)
		if !errdefs.IsFailedPrecondition(err) || !strings.Contains(err.Error(), "too old (version 0.0.0~1)") {
			t.Fatalf("from %s: got %v, want a refusal with the version", addr, err)
		}
		if errors.Is(err, certs.ErrBlocked) || errors.Is(err, rpc.ErrClone) {
			t.Errorf("from %s: the refusal makes the node stop its containers: %v", addr, err)
		}
		if got := w.Node("n2").TooOld(); got != (addr == home) {
			t.Errorf("from %s: the stored node is too old: %v; want that only from its own address", addr, got)
		}
	}
}
