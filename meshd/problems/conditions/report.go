// Package conditions tells the managers what only a node can know, such as that its disk fills up or that requests fail.
//
// A node reports facts, and only when they change. Package judge decides whether they are problems, and writes the texts. A node that
// restarts continues with the conditions that the managers have stored, so that a restart is no all-clear.
package conditions

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Path takes a request, and responds with the conditions that were stored for the sender before it.
const Path = "/v1/conditions"

// request replaces the sender's conditions if Replace is set.
type request struct {
	Replace bool
	List    []store.Condition
}

const (
	maxConditions = 64
	// maxWord limits types and IDs, and maxText names and errors, in bytes.
	maxWord, maxText               = 64, 400
	reportsPerSecond, reportsBurst = 0.2, 10
)

// bounded returns conditions as they are stored: sorted, with those of the node first, and with short texts that mark nothing as a
// command. Unknown types stay, since the leader may be newer than this manager.
func bounded(list []store.Condition) (out []store.Condition) {
	clean := func(s string, size int) string {
		return protocol.Truncate(protocol.Printable(strings.ReplaceAll(protocol.Truncate(s, size), "`", "'")), size)
	}
	for _, c := range list {
		c.Type, c.Service = store.ConditionType(clean(string(c.Type), maxWord)), clean(c.Service, maxWord)
		c.Name, c.Error, c.Count, c.Total = clean(c.Name, maxText), clean(c.Error, maxText), max(c.Count, 0), max(c.Total, 0)
		if c.Expires = c.Expires.UTC(); c.Expires.Year() > 0 && c.Expires.Year() <= 9999 { // JSON has no other years
			out = append(out, c)
		}
	}
	order := func(a, b store.Condition) int {
		return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.Type, b.Type), cmp.Compare(a.Name, b.Name))
	}
	slices.SortStableFunc(out, func(a, b store.Condition) int { return cmp.Or(order(a, b), cmp.Compare(a.Total, b.Total)) })
	out = slices.CompactFunc(out, func(a, b store.Condition) bool { return order(a, b) == 0 })
	return out[:min(len(out), maxConditions)]
}

// Handler returns a manager's handler of Path. barrier waits until the store is up to date.
func Handler(s *store.Store, p store.Proposer, barrier func(context.Context) error) http.HandlerFunc {
	limit := rpc.NewRateLimiter(reportsPerSecond, reportsBurst)
	return rpc.RawHandler(func(r *http.Request) ([]store.Condition, error) {
		ctx, node := r.Context(), rpc.Peer(r.Context()).NodeID
		if err := limit.Wait(ctx, node, 1); err != nil {
			return nil, err
		}
		var in request
		if err := rpc.Read(r, &in); err != nil {
			return nil, err
		}
		if err := barrier(ctx); err != nil {
			return nil, err
		}
		return record(ctx, s, p, node, in)
	})
}

func record(ctx context.Context, s *store.Store, p store.Proposer, node string, in request) (before []store.Condition, err error) {
	list := bounded(in.List[:min(len(in.List), maxConditions)])
	err = store.Transact(ctx, s, p, func(tx *store.Tx) error {
		old := cmp.Or(tx.Conditions(node), &store.Conditions{})
		switch before = old.List; {
		case tx.Node(node) == nil:
			return rpc.UnknownNode(node)
		case !in.Replace || slices.Equal(before, list):
		case len(list) == 0:
			tx.Remove(old)
		default:
			tx.Save(&store.Conditions{NodeID: node, List: list})
		}
		return nil
	})
	return before, err
}

// Sessions is the part of agent.Agent that knows the node's manager.
type Sessions interface {
	Manager(context.Context) string
	AwaitLoss(context.Context)
}

// Run watches the node and reports its conditions until ctx ends.
func Run(ctx context.Context, from Sources, sessions Sessions, via rpc.Caller, log *slog.Logger) {
	m := &monitor{Sources: from}
	defer m.searchers.Wait()
	for ctx.Err() == nil {
		addr := sessions.Manager(ctx)
		session, end := context.WithCancel(ctx)
		var reporter sync.WaitGroup
		reporter.Go(func() { m.report(session, via, addr, log) })
		sessions.AwaitLoss(ctx)
		end()
		reporter.Wait()
	}
}

// report keeps the manager of one session informed.
func (m *monitor) report(ctx context.Context, via rpc.Caller, addr string, log *slog.Logger) {
	call := func(in request) (out []store.Condition, err error) {
		ctx, cancel := context.WithTimeout(ctx, interval)
		defer cancel()
		err = via.Call(ctx, addr, Path, in, &out)
		return out, err
	}
	var stored []store.Condition
	for known := false; ctx.Err() == nil; tick.Wait(ctx, interval) {
		var err error
		if !known {
			stored, err = call(request{})
		}
		if err == nil {
			if list := m.look(ctx, stored); !slices.Equal(list, stored) {
				stored = list
				_, err = call(request{Replace: true, List: list})
			}
		}
		known = err == nil // a call that has failed may still have been stored
		if err != nil {
			log.Debug("cannot report conditions, retrying", "error", err)
		}
	}
}
