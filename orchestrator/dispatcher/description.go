package dispatcher

import (
	"context"
	"maps"
	"net/http"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/admission/identity"
	"github.com/meshd/meshd/orchestrator/liveness"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// describeRetry is the time before a node's description is stored again after an error, such as a
// lost quorum.
const describeRetry = time.Second

// conflictRetry is the time before a description is stored again that conflicts with another node.
const conflictRetry = 5 * time.Second

// applyDescriptions updates node objects from the descriptions that nodes sent.
func applyDescriptions(tx *store.Tx, descriptions map[string]report) {
	if len(descriptions) == 0 {
		return
	}
	nodes := tx.Nodes()
	changed := map[string]*store.Node{}
	put := func(next *store.Node) {
		changed[next.ID] = next
		nodes[slices.IndexFunc(nodes, func(n *store.Node) bool { return n.ID == next.ID })] = next
	}
	for _, id := range slices.Sorted(maps.Keys(descriptions)) {
		i := slices.IndexFunc(nodes, func(n *store.Node) bool { return n.ID == id })
		if i < 0 {
			continue
		}
		next, displaced := applyDescription(nodes, nodes[i], descriptions[id])
		if !reflect.DeepEqual(next, nodes[i]) {
			put(next)
		}
		for _, o := range displaced {
			put(identity.Displace(o, id))
		}
	}
	for _, id := range slices.Sorted(maps.Keys(changed)) {
		tx.Update(changed[id])
	}
}

// applyDescription returns a node with its new description, without claims that belong to other
// nodes. It also returns the nodes that lose their data address to it.
func applyDescription(nodes []*store.Node, n *store.Node, r report) (next *store.Node, displaced []*store.Node) {
	out, req := *n, r.description
	d := identity.Decide(nodes, n, claimOf(r))
	out.Description = protocol.PrintableDescription(req.Description)
	out.Description.Hostname = d.Hostname
	out.Description.TLSInfo = n.Description.TLSInfo // reported by the node, see admission.ReportTrust
	if req.DataAddr.IsValid() && (d.DataAddr == req.DataAddr || d.Inside) {
		out.DataAddr = d.DataAddr
		out.Status.Addr = req.DataAddr.String()
	} else if req.DataAddr.IsValid() {
		out.DataAddr = netip.Addr{} // or two nodes that have swapped addresses would wait for each other
	}
	if !r.own {
		out.SetSource(r.from)
	}
	out.AddrConfirmed, out.NAT, out.Unreached = d.Confirmed, req.NAT, req.Unreached
	out.Direct, out.Keys, out.Stopping = req.Direct, d.Keys, req.Stopping
	switch {
	case req.Stopping:
		out.Status.State, out.Status.Message = swarm.NodeStateDisconnected, liveness.StoppingMessage
	case d.Conflict != "":
		out.Explain(reasons.Conflict, d.Conflict)
	case n.Why() == reasons.Conflict:
		out.Explain("", "")
	}
	return &out, d.Displaced
}

func claimOf(r report) identity.Report {
	return identity.Report{
		Hostname: r.description.Description.Hostname, DataAddr: r.description.DataAddr, Keys: storedKeys(r.description.Keys), From: r.from,
		Hidden: r.description.NAT.Hidden(),
	}
}

// conflict returns which parts of a stored description belong to another node, or "" if none do.
func (d *Dispatcher) conflict(r report) (message string) {
	d.cfg.Store.View(func(v *store.View) {
		if n := v.Node(r.node); n != nil {
			message = identity.Decide(v.Nodes(), n, claimOf(r)).Conflict
			if message == "" && r.description.DataAddr.IsValid() && !n.DataAddr.IsValid() {
				message = "the data address has only just become free"
			}
		}
	})
	return message
}

// remoteAddr returns the address of the sender of a request, or the zero value if it is unknown.
func remoteAddr(r *http.Request) netip.Addr {
	addr, _ := netip.ParseAddrPort(r.RemoteAddr)
	return addr.Addr().Unmap()
}

// storeDescription stores a description. If the hostname is new, another manager may have accepted
// it from another node at the same time. Then identity.Settle lets one of them keep it.
func (d *Dispatcher) storeDescription(ctx context.Context, r report) error {
	hostname, renamed := r.description.Description.Hostname, false
	d.cfg.Store.View(func(v *store.View) {
		n := v.Node(r.node)
		renamed = n != nil && n.Description.Hostname != hostname
	})
	if err := d.submit(ctx, r); err != nil || !renamed {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	return store.Transact(ctx, d.cfg.Store, d.cfg.Proposer, func(tx *store.Tx) error {
		identity.Settle(tx, r.node, identity.Report{Hostname: hostname, From: r.from})
		return nil
	})
}

// keepDescribed stores a node's description and retries until it succeeds. It also retries while
// the description conflicts with another node, which may get a new address or be removed.
func (d *Dispatcher) keepDescribed(ctx context.Context, r report) {
	for logged := ""; ; {
		pause := describeRetry
		switch err := d.storeDescription(ctx, r); {
		case ctx.Err() != nil:
			return
		case err != nil:
			d.warn(r.node, "cannot store node description, retrying", "error", err)
		default:
			conflict := d.conflict(r)
			if conflict == "" {
				return
			}
			if conflict != logged {
				d.warn(r.node, "node description conflicts with another node", "error", conflict)
			}
			logged, pause = conflict, conflictRetry
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}

// storedKeys returns the WireGuard keys that a node reported, without invalid ones.
func storedKeys(reported []protocol.EncryptionKey) []store.EncryptionKey {
	const size, maxKeys = 32, 2
	var out []store.EncryptionKey
	for _, k := range reported {
		if len(k.Key) == size && len(out) < maxKeys {
			out = append(out, store.EncryptionKey(k))
		}
	}
	return out
}
