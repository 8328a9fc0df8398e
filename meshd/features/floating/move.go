package floating

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/features/floating/floatingapi"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/floating"
)

// vacateTimeout is how long the removal of a node waits for its addresses. It is short, because the node may be compromised.
const vacateTimeout = 5 * time.Second

func move(ctx context.Context, q request, want floatingapi.MoveRequest) (out floatingapi.Address, _ error) {
	var from, to string
	err := q.change(ctx, func(v *store.View, a *store.Address) (err error) {
		from = a.Last.Node
		if to, err = target(v, a, want.To); err != nil || to == from {
			return err
		}
		if a.MoveTo = to; !slices.Contains(a.Candidates, to) {
			a.Candidates = slices.Concat(a.Candidates[:min(len(a.Candidates), floating.MaxCandidates-1)], []string{to})
		}
		return nil
	})
	if err == nil {
		err = q.await(ctx, func(v *store.View, a *store.Address) (bool, error) { return moved(v, a, from, to) })
	}
	if err != nil {
		return out, err
	}
	return q.stored()
}

// target returns the ID of the node to which an address can move. ref is what the user named, if anything.
func target(v *store.View, a *store.Address, ref string) (id string, err error) {
	j := NewEligibility(v, a)
	n := j.Successor()
	if ref != "" {
		if n, err = lookup.Node(v, ref); err != nil {
			return "", err
		}
	}
	switch {
	case a.Pending || !holds(v, a, a.Last.Node):
		return "", conflict(`%s has no holder that could hand it over; see "meshctl address ls"`, a.Addr)
	case n == nil:
		return "", conflict("no other node can take %s%s", a.Addr, j.Explain(a.Last.Node))
	case a.MoveTo != "" && a.MoveTo != n.ID:
		return "", conflict("%s is already moving to %s", a.Addr, Hostname(v, a.MoveTo))
	}
	return n.ID, checkTarget(v, a, n.ID)
}

func checkTarget(v *store.View, a *store.Address, id string) error {
	if why := NewEligibility(v, a).Blocker(v.Node(id)); why != "" {
		return conflict("node %s cannot take %s: %s", Hostname(v, id), a.Addr, why)
	}
	return nil
}

// holds reports whether a node that is not down says that it holds an address.
func holds(v *store.View, a *store.Address, id string) bool {
	s, _ := StatusOf(v, a, id)
	return s.Holds && placement.Reached(v.Node(id))
}

// moved is the check for await that an address has passed from one node to another.
func moved(v *store.View, a *store.Address, from, to string) (bool, error) {
	switch {
	case a.Last.Node == to && (from == to || !holds(v, a, from)):
		return true, nil
	case a.Last.Node == to:
		return false, conflict("%s has moved, but %s has not confirmed that", a.Addr, Hostname(v, from))
	}
	if err := checkTarget(v, a, to); err != nil {
		return a.MoveTo != to, err
	}
	return a.MoveTo != to, conflict("%s has not moved to %s; it was last on %s", a.Addr, Hostname(v, to), Hostname(v, a.Last.Node))
}

// update changes the settings. If the holder is excluded then, it waits for the move.
func update(ctx context.Context, q request, u floatingapi.UpdateRequest) (out floatingapi.Address, _ error) {
	err := q.change(ctx, func(v *store.View, a *store.Address) error {
		if err := cmp.Or(applyUpdate(a, u), setHookTimeout(a, u.HookTimeout)); err != nil || len(u.AddConstraints) == 0 {
			return err
		}
		return checkHoldable(v, a)
	})
	if err == nil {
		err = q.await(ctx, settled)
	}
	if err != nil {
		return out, err
	}
	return q.stored()
}

func applyUpdate(a *store.Address, u floatingapi.UpdateRequest) error {
	gone, err := normalize(u.RemoveConstraints)
	if err != nil {
		return err
	}
	for _, c := range gone {
		if !slices.Contains(a.Constraints, c) {
			return fault.Invalid("%s has no constraint %s", a.Addr, c)
		}
	}
	kept := slices.DeleteFunc(slices.Clone(a.Constraints), func(c string) bool { return slices.Contains(gone, c) })
	if a.Constraints, err = normalize(append(kept, u.AddConstraints...)); err != nil || u.Witness == nil {
		return err
	}
	return setWitness(a, *u.Witness)
}

// settled is the check for await that the holder and the candidates of an address obey its constraints.
func settled(v *store.View, a *store.Address) (bool, error) {
	j := NewEligibility(v, a)
	if n := v.Node(a.Last.Node); placement.Reached(n) && j.Excluded(n) != "" {
		return checkHoldable(v, a) != nil, conflict("%s was changed, but is still on %s%s", a.Addr, n.Hostname(), j.Explain(""))
	}
	for _, n := range v.Nodes() {
		listed := slices.Contains(a.Candidates, n.ID)
		if listed && j.Excluded(n) != "" || !listed && len(a.Candidates) < floating.MaxCandidates && j.Blocker(n) == "" {
			return false, conflict("%s was changed, but the leader has not chosen its candidates yet", a.Addr)
		}
	}
	return true, nil
}

// Vacate drains a running worker with addresses that is about to be removed, and gives them some time to move. Afterwards, the other
// nodes would not accept them from it.
func Vacate(ctx context.Context, c member.Control, ref string) {
	ctx, cancel := context.WithTimeout(ctx, vacateTimeout)
	defer cancel()
	var id string
	err := store.Transact(ctx, c.Store(), c, func(tx *store.Tx) error {
		n, err := lookup.Node(tx.View, ref)
		if err == nil && n.Entry && placement.Reached(n) && n.Spec.Role == swarm.NodeRoleWorker && n.ManagerStatus == nil {
			next := *n
			id, next.Spec.Availability = n.ID, swarm.NodeAvailabilityDrain
			tx.Update(&next)
		}
		return err
	})
	if err == nil { // the removal goes on in any case, and has its own errors
		_ = c.Store().Await(ctx, func(v *store.View) bool { return v.Node(id) == nil || !v.Node(id).Entry })
	}
}

// Remaining returns the addresses that are still on a node.
func Remaining(v *store.View, n *store.Node) (out []report.Remnant) {
	for _, a := range v.Addresses() {
		item := report.Remnant{Kind: report.RemnantAddress, Name: a.Addr.String(), Leaving: true}
		s, _ := StatusOf(v, a, n.ID)
		switch j := NewEligibility(v, a); {
		case a.Last.Node == n.ID && j.Successor() == nil:
			item.Reason, item.Leaving = "no other node can take it"+j.Explain(n.ID), false
		case a.Last.Node == n.ID:
			item.Reason = "moving to " + j.Successor().Hostname()
		case (s.Holds || s.Draining) && placement.Reached(n):
			item.Reason = "it has moved, and the node waits for its last clients"
		default:
			continue
		}
		out = append(out, item)
	}
	return out
}
