// Package conditions monitors a node and reports to the managers what only that node can know, such as a full disk or failing requests.
//
// [Run] samples the node's [Sources] every ten seconds, and reports the conditions only when they change. [Handler] receives the reports on
// a manager. A condition is only a fact. The checks on the leader, such as those in package checks, decide whether it is a problem, and
// write the text for users.
//
// A restarted node continues with the conditions that the managers have stored, so a restart does not clear a problem.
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

// Run watches the node and reports its conditions until ctx ends.
func Run(ctx context.Context, from Sources, via rpc.Caller, log *slog.Logger) {
	m := &monitor{Sources: from}
	defer m.searchers.Wait()
	for ctx.Err() == nil {
		addr := m.Agent.Manager(ctx)
		session, end := context.WithCancel(ctx)
		var reporter sync.WaitGroup
		reporter.Go(func() { m.report(session, via, addr, log) })
		m.Agent.AwaitLoss(ctx)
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
			if list := m.sample(ctx, stored); !slices.Equal(list, stored) {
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
