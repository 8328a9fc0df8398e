package floating

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
	"github.com/meshd/meshd/overlay/floating"
)

// A node may send this many reports. One that has to wait sends its later changes together.
const reportsPerSecond, reportsBurst = 2, 30

// askTimeout is how long Ask waits for a node.
const askTimeout = 3 * time.Second

// Every node reports on every address, because only the node knows whether it is on that link, or has the address already.

// reportHandler returns the handler of PathAddresses. barrier waits until the store is up to date.
func reportHandler(s *store.Store, p store.Proposer, barrier func(context.Context) error) http.HandlerFunc {
	limit := rpc.NewRateLimiter(reportsPerSecond, reportsBurst)
	return rpc.RawHandler(func(r *http.Request) (any, error) {
		ctx, node := r.Context(), rpc.Peer(r.Context()).NodeID
		if err := limit.Wait(ctx, node, 1); err != nil {
			return nil, err
		}
		var report AddressReport
		if err := rpc.Read(r, &report); err != nil {
			return nil, err
		}
		if err := barrier(ctx); err != nil { // a manager that lags would drop new addresses, or see no change
			return nil, err
		}
		return nil, store.Transact(ctx, s, p, func(tx *store.Tx) error { Record(tx, node, report); return nil })
	})
}

// Record stores what a node says about the addresses that exist.
func Record(tx *store.Tx, nodeID string, report AddressReport) {
	var kept []floating.Status
	said := report.Of(nodeID).Statuses
	for _, a := range tx.Addresses() {
		if s, ok := find(said, a.ID); ok {
			s.Claim = s.Claim.Bounded(a.Last)
			kept = append(kept, s)
		}
	}
	switch old := tx.AddressReport(nodeID); {
	case old == nil && len(kept) > 0:
		tx.Create(&store.AddressReport{NodeID: nodeID, Statuses: kept})
	case old != nil && !slices.Equal(old.Statuses, kept):
		next := *old
		next.Statuses = kept
		tx.Update(&next)
	}
}

func find(statuses []floating.Status, id string) (floating.Status, bool) {
	for i := range statuses {
		if statuses[i].ID == id {
			return statuses[i], true
		}
	}
	return floating.Status{}, false
}

// StatusOf returns the stored status of an address on a node, or false if the node has reported none.
func StatusOf(v *store.View, a *store.Address, nodeID string) (floating.Status, bool) {
	if r := v.AddressReport(nodeID); r != nil {
		return find(r.Statuses, a.ID)
	}
	return floating.Status{}, false
}

// Responses has the statuses of the nodes that responded, by their IDs.
type Responses map[string][]floating.Status

// Status returns what a node says about an address, or false if it says nothing.
func (r Responses) Status(a *store.Address, nodeID string) (floating.Status, bool) {
	return find(r[nodeID], a.ID)
}

// Ask asks the nodes that may hold some addresses for their current statuses. It needs no quorum.
func Ask(ctx context.Context, nodes http.RoundTripper, all ...*store.Address) Responses {
	var ids []string
	for _, a := range all {
		ids = append(ids, involved(a)...)
	}
	slices.Sort(ids)
	ids, out := slices.Compact(ids), Responses{}
	ask := func(ctx context.Context, id string) (report AddressReport, err error) {
		err = tunnel.Get(ctx, nodes, id, PathAddresses, &report)
		return report, err
	}
	rpc.AskAll(ctx, ids, rpc.Fanout{Total: askTimeout}, ask, func(i int, report AddressReport, err error) {
		if err == nil {
			out[ids[i]] = report.Of(ids[i]).Statuses
		}
	})
	return out
}

// involved returns the candidates and the last holder. Managers believe no other node that it holds the address.
func involved(a *store.Address) []string {
	if a.Last.Node == "" || slices.Contains(a.Candidates, a.Last.Node) {
		return a.Candidates
	}
	return append([]string{a.Last.Node}, a.Candidates...)
}
