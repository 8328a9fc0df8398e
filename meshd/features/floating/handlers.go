package floating

import (
	"context"
	"net/http"
	"net/netip"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/feature"
	"github.com/meshd/meshd/meshd/features/floating/floatingapi"
	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// syncTimeout is how long a list waits for a leader. It needs none, but should show what was just changed on another manager.
	syncTimeout = time.Second
	// pollPause is the time between two looks at the progress of a change.
	pollPause = 50 * time.Millisecond
)

func routes(api feature.API) []wire.Route {
	return []wire.Route{
		member.HandleList(api.Node, floatingapi.List, list),
		member.Handle(api.Node, floatingapi.Create, ofAddress(create)),
		member.Handle(api.Node, floatingapi.Update, ofAddress(update)),
		member.Handle(api.Node, floatingapi.Move, ofAddress(move)),
		member.Handle(api.Node, floatingapi.Remove, ofAddress(remove)),
	}
}

// ofAddress parses the address in the path for h.
func ofAddress[In, Out any](h func(context.Context, request, In) (Out, error)) func(member.Request, In) (Out, error) {
	return func(r member.Request, in In) (out Out, _ error) {
		addr, err := parseAddr(r.ID())
		if err != nil {
			return out, err
		}
		return h(r.Context(), request{r.Control, addr}, in)
	}
}

func list(r member.Request) ([]floatingapi.Address, error) {
	c := r.Control
	ctx, cancel := context.WithTimeout(r.Context(), syncTimeout)
	defer cancel()
	if err := c.Barrier(ctx); err != nil {
		none := false
		if c.Store().View(func(v *store.View) { none = len(v.Addresses()) == 0 }); none {
			// A manager that has restarted without a quorum has not applied its log.
			if err := member.Barrier(r.Context(), c); err != nil {
				return nil, err
			}
		}
	}
	return current(r.Context(), c), nil
}

// current describes all addresses by what their nodes say now.
func current(ctx context.Context, c member.Control) (out []floatingapi.Address) {
	var all []*store.Address
	c.Store().View(func(v *store.View) { all = v.Addresses() })
	live := Ask(ctx, c.Nodes(), all...)
	c.Store().View(func(v *store.View) {
		for _, a := range all {
			out = append(out, Summarize(v, a, live))
		}
	})
	return out
}

// request is a request about one address.
type request struct {
	member.Control
	addr netip.Addr
}

func (q request) notFound() error { return fault.NotFound("floating address", q.addr.String()) }

func (q request) transact(ctx context.Context, fn func(*store.Tx) error) error {
	ctx, cancel := context.WithTimeout(ctx, member.ManagerTimeout)
	defer cancel()
	return store.Transact(ctx, q.Store(), q.Control, fn)
}

// change stores what fn does to a copy of the address.
func (q request) change(ctx context.Context, fn func(*store.View, *store.Address) error) error {
	return q.transact(ctx, func(tx *store.Tx) error {
		old := tx.Address(q.addr)
		if old == nil {
			return q.notFound()
		}
		next := *old
		if err := fn(tx.View, &next); err != nil {
			return err
		}
		tx.Update(&next)
		return nil
	})
}

// await calls check until it is done, and returns its last error. While it is not done, check returns what to say if time runs out.
func (q request) await(ctx context.Context, check func(*store.View, *store.Address) (done bool, err error)) error {
	for began := time.Now(); ; {
		done, err := true, q.notFound()
		q.Store().View(func(v *store.View) {
			if a := v.Address(q.addr); a != nil {
				done, err = check(v, a)
				done = done || time.Since(began) >= Timeout(a)
			}
		})
		if done || !tick.Sleep(ctx, pollPause) {
			return err
		}
	}
}

// stored returns the stored state of the address.
func (q request) stored() (out floatingapi.Address, _ error) {
	q.Store().View(func(v *store.View) {
		if a := v.Address(q.addr); a != nil {
			out = Summarize(v, a, nil)
		}
	})
	if !out.Address.IsValid() {
		return out, q.notFound()
	}
	return out, nil
}

func conflict(format string, args ...any) error {
	return fault.New(http.StatusConflict, format, args...)
}
