package floating

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/features/floating/floatingapi"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/floating"
)

// releaseTimeout is how long a removal waits for the holder.
const releaseTimeout = 20 * time.Second

// create stores an address as pending, because only the nodes can tell whether it is free and whether they can hold it.
func create(ctx context.Context, q request, spec floatingapi.CreateRequest) (out floatingapi.Address, _ error) {
	a, err := q.newAddress(spec)
	if err != nil {
		return out, err
	}
	lasting := context.WithoutCancel(ctx) // a client that goes away must leave nothing
	err = q.transact(lasting, func(tx *store.Tx) error {
		if err := cmp.Or(checkNew(tx.View, q.addr), setHookTimeout(a, spec.HookTimeout)); err != nil {
			return err
		}
		tx.Create(a)
		return checkHoldable(tx.View, a)
	})
	if err != nil {
		return out, err
	}
	err = q.await(ctx, taken)
	if err == nil {
		err = q.change(lasting, func(_ *store.View, next *store.Address) error {
			if next.Pending = false; next.ID != a.ID {
				return conflict("%s was removed meanwhile", q.addr)
			}
			return nil
		})
	}
	if err != nil {
		return out, q.undo(lasting, a.ID, err)
	}
	return q.stored()
}

func (q request) newAddress(spec floatingapi.CreateRequest) (*store.Address, error) {
	if spec.Interface != "" && (len(spec.Interface) > 15 || !interfaceName.MatchString(spec.Interface)) {
		return nil, fault.Invalid("%.100q is not the name of an interface", spec.Interface)
	}
	if spec.Hook != "" && (len(spec.Hook) > 64 || !hookName.MatchString(spec.Hook)) {
		return nil, fault.Invalid("invalid hook %.100q: give the name of a file in /etc/meshd/hooks, without a path or arguments", spec.Hook)
	}
	constraints, err := normalize(spec.Constraints)
	if err != nil {
		return nil, err
	}
	a := &store.Address{
		Address:     floating.Address{ID: store.NewID(), Addr: q.addr, Interface: spec.Interface, Hook: spec.Hook},
		Constraints: constraints, Pending: true,
	}
	return a, setWitness(a, spec.Witness)
}

// setHookTimeout sets the time of an address's hook, unless it is nil.
func setHookTimeout(a *store.Address, timeout *time.Duration) error {
	switch {
	case timeout == nil:
		return nil
	case a.Hook == "":
		return fault.Invalid("%s has no hook, so it cannot have a hook timeout", a.Addr)
	case *timeout < time.Second || *timeout > floating.MaxHookTimeout:
		return fault.Invalid("invalid hook timeout %v: it must be between 1s and %v", *timeout, floating.MaxHookTimeout)
	}
	a.HookTimeout = *timeout
	return nil
}

// taken is the check for await that a new address has a holder.
func taken(v *store.View, a *store.Address) (bool, error) {
	if who := InUse(v, a); who != "" {
		return true, conflict("%s is in use (%s)", a.Addr, who)
	}
	if s, _ := StatusOf(v, a, a.Last.Node); s.Holds {
		return true, nil
	}
	if err := checkHoldable(v, a); err != nil {
		return true, err
	}
	return false, conflict("no node has taken %s in time%s", a.Addr, NewEligibility(v, a).Explain(""))
}

// undo removes an address whose creation has failed, and returns the cause.
func (q request) undo(ctx context.Context, id string, cause error) error {
	err := q.transact(ctx, func(tx *store.Tx) error {
		if a := tx.Address(q.addr); a != nil && a.ID == id {
			tx.Remove(a)
		}
		return nil
	})
	if err != nil {
		return fault.New(http.StatusServiceUnavailable, "%v; the address could not be removed again yet: %v", cause, err)
	}
	return cause
}

func remove(ctx context.Context, q request, _ endpoint.None) (out floatingapi.Removal, _ error) {
	var a *store.Address
	var services []string
	err := q.transact(ctx, func(tx *store.Tx) error {
		services = publishers(tx.View, q.addr)
		if a = tx.Address(q.addr); a == nil {
			return q.notFound()
		}
		tx.Remove(a)
		return checkUnused(tx.View, q.addr)
	})
	if err != nil {
		return out, err
	}
	for began := time.Now(); ; {
		left, worthWaiting := q.unreleased(ctx, a)
		if !worthWaiting || time.Since(began) > releaseTimeout || !tick.Sleep(ctx, pollPause) {
			return floatingapi.Removal{Unconfirmed: left, Publishers: services}, nil
		}
	}
}

// unreleased returns the nodes that still have a removed address, and its holder if that does not respond.
func (q request) unreleased(ctx context.Context, a *store.Address) (hostnames []string, worthWaiting bool) {
	live := Ask(ctx, q.Nodes(), a)
	q.Store().View(func(v *store.View) {
		for _, n := range v.Nodes() {
			_, responds := live[n.ID]
			if _, has := live.Status(a, n.ID); has || !responds && n.ID == a.Last.Node {
				hostnames, worthWaiting = append(hostnames, Hostname(v, n.ID)), worthWaiting || placement.Reached(n)
			}
		}
	})
	slices.Sort(hostnames)
	return hostnames, worthWaiting
}
