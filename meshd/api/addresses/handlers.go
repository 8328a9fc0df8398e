// Package addresses handles the requests for floating addresses. Those that change one respond when the nodes have done so.
package addresses

import (
	"context"
	"net/http"
	"net/netip"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/report"
	candidates "github.com/meshd/meshd/orchestrator/floating"
	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// syncTimeout is how long a list waits for a leader. It needs none, but should show what was just changed on another manager.
	syncTimeout = time.Second
	// pollPause is the time between two looks at the progress of a change.
	pollPause = 50 * time.Millisecond
)

// Routes returns the routes of the handlers. The address is part of each path, so that the audit log has it.
func Routes(n member.Node) []wire.Route {
	one := func(method, action string, h func(http.ResponseWriter, *http.Request, request) error) wire.Route {
		return wire.NewRoute(method, report.AddressesPath+"/*"+action, member.Streaming(n, func(w http.ResponseWriter, r *http.Request, c member.Control) error {
			addr, err := parseAddr(r.PathValue("id"))
			if err != nil {
				return err
			}
			return h(w, r, request{c, addr})
		}), access.Administer)
	}
	return []wire.Route{
		wire.NewRoute(http.MethodGet, report.AddressesPath, member.Unsynced(n, list), access.ViewAll),
		one(http.MethodPost, "/create", create), one(http.MethodPost, "/update", update), one(http.MethodPost, "/move", move),
		one(http.MethodDelete, "", remove),
	}
}

func list(w http.ResponseWriter, r *http.Request, c member.Control) error {
	ctx, cancel := context.WithTimeout(r.Context(), syncTimeout)
	defer cancel()
	if err := c.Barrier(ctx); err != nil {
		none := false
		if c.Store().View(func(v *store.View) { none = len(v.Addresses()) == 0 }); none {
			// A manager that has restarted without a quorum has not applied its log.
			if err := member.Barrier(r.Context(), c); err != nil {
				return err
			}
		}
	}
	wire.ReplyList(w, current(r.Context(), c))
	return nil
}

// current describes all addresses by what their nodes say now.
func current(ctx context.Context, c member.Control) (out []report.Address) {
	var all []*store.Address
	c.Store().View(func(v *store.View) { all = v.Addresses() })
	live := candidates.Ask(ctx, c.Nodes(), all...)
	c.Store().View(func(v *store.View) {
		for _, a := range all {
			out = append(out, report.Address(candidates.Summarize(v, a, live)))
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
				done = done || time.Since(began) >= candidates.Timeout(a)
			}
		})
		if done || !tick.Sleep(ctx, pollPause) {
			return err
		}
	}
}

// reply responds with the stored state of the address.
func (q request) reply(w http.ResponseWriter, status int) error {
	var out report.Address
	q.Store().View(func(v *store.View) {
		if a := v.Address(q.addr); a != nil {
			out = report.Address(candidates.Summarize(v, a, nil))
		}
	})
	if !out.Address.IsValid() {
		return q.notFound()
	}
	wire.Reply(w, status, out)
	return nil
}

func conflict(format string, args ...any) error {
	return fault.New(http.StatusConflict, format, args...)
}
