package dispatcher

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/meshd/meshd/orchestrator/dispatcher/render"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Only the manager that has a node's session knows which revisions the node has to acknowledge for the current policies: that of the
// session's start, and those of later changes. So each manager judges its own nodes, and a new leader has nothing to learn.

// pathPolicyAcks returns the policyAcks of a manager's nodes to another manager.
const pathPolicyAcks = "/v1/policy-acks"

// Limits of the wait for another manager, whose nodes count as silent then. One whose node is down may still serve sessions.
const policyAcksTimeout, downManagerTimeout = 3 * time.Second, 500 * time.Millisecond

// silentPeriods is the number of heartbeat periods without an acknowledgement after which a node counts as silent.
const silentPeriods = 3

// policyAcks has the nodes that are not silent, by ID.
type policyAcks map[string]policyAck

type policyAck struct {
	// Behind has the IDs of the networks whose current policies the node has not acknowledged.
	Behind      map[string]bool `json:",omitempty"`
	Error       string          `json:",omitempty"`
	ProxyBehind bool            `json:",omitempty"`
	// Age is the time since the last acknowledgement.
	Age time.Duration
}

func (s *session) policyAck(v *store.View, ack protocol.Ack, age time.Duration) policyAck {
	networks := s.neededNetworks(v)
	s.mu.Lock()
	defer s.mu.Unlock()
	out := policyAck{Error: ack.PolicyError, ProxyBehind: ack.ProxyBehind, Age: age}
	for _, n := range networks {
		due := max(s.openedAt, s.policyAt[n.ID], s.resetAt)
		if n.Spec.Ingress {
			due = max(due, s.pending.ownPolicy)
		}
		// A revision from the future is one from before the cluster was restored.
		if held := ack.Networks[n.ID]; !has(s.networkSince, n.ID) || held < due || held > v.Index() {
			out.Behind = addTo(out.Behind, n.ID)
		}
	}
	return out
}

// ownPolicyAcks judges the nodes of this manager by all changes that were committed before the call.
func (d *Dispatcher) ownPolicyAcks(ctx context.Context) (policyAcks, error) {
	if d.cfg.Barrier != nil {
		if err := d.cfg.Barrier(ctx); err != nil {
			return nil, err
		}
	}
	if err := d.waitApplied(ctx); err != nil {
		return nil, err
	}
	var sessions []*session
	d.cache.commitMu.RLock() // sessions apply a commit after the cache
	d.forEachSession(func(s *session) { sessions = append(sessions, s) })
	d.cache.commitMu.RUnlock()
	out := policyAcks{}
	for _, s := range sessions {
		ack, at := d.liveness.LastAck(s.node)
		if age := d.cfg.Clock().Sub(at); !at.Before(s.since) && age < silentPeriods*d.liveness.Period() {
			d.cfg.Store.View(func(v *store.View) { out[s.node] = s.policyAck(v, ack, age) })
		}
	}
	return out, nil
}

func (d *Dispatcher) handlePolicyAcks(r *http.Request) (policyAcks, error) {
	return d.ownPolicyAcks(r.Context())
}

// allPolicyAcks returns the policyAcks of all managers that respond.
func (d *Dispatcher) allPolicyAcks(ctx context.Context) (policyAcks, error) {
	out, err := d.ownPolicyAcks(ctx)
	if err != nil {
		return nil, err
	}
	var others []*store.Node
	d.cfg.Store.View(func(v *store.View) {
		others = slices.DeleteFunc(v.Nodes(), func(n *store.Node) bool { return n.ID == d.cfg.NodeID || render.ManagerAddr(n) == "" })
	})
	rpc.AskAll(ctx, others, rpc.Fanout{}, d.askPolicyAcks, func(_ int, reply policyAcks, _ error) {
		for id, a := range reply {
			if other, twice := out[id]; !twice || a.Age < other.Age { // the node has just changed its manager
				out[id] = a
			}
		}
	})
	return out, ctx.Err()
}

// askPolicyAcks returns the policyAcks of another manager.
func (d *Dispatcher) askPolicyAcks(ctx context.Context, manager *store.Node) (out policyAcks, err error) {
	timeout := policyAcksTimeout
	if !placement.Reached(manager) {
		timeout = downManagerTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err = d.cfg.Caller.Call(ctx, render.ManagerAddr(manager), pathPolicyAcks, struct{}{}, &out); err != nil {
		d.cfg.Logger.Debug("cannot get acknowledgements of policy", "manager", manager.ID, "error", err)
	}
	return out, err
}
