package sleep

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/features/scaling/demand"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// The reasons for which services are awake change with each client. So they stay in the leader's memory, and other managers ask for them.

const pathWhy = demand.WakePath + "/why"

// WhyAwake returns why services have not fallen asleep, by ID. It returns nothing if the leader does not respond. It asks no node.
func (s *Server) WhyAwake(ctx context.Context, ids []string) map[string]reasons.Awake {
	if l := s.term.Load(); l != nil {
		return l.why(ids)
	}
	out, _ := rpc.OnLeader[map[string]reasons.Awake](ctx, s.cfg.Leader, pathWhy, ids, time.Second)
	return out
}

func (s *Server) answerWhy(_ context.Context, ids []string) (map[string]reasons.Awake, error) {
	if l := s.term.Load(); l != nil {
		return l.why(ids), nil
	}
	return nil, rpc.ErrNoLeader
}

func (l *loop) why(ids []string) map[string]reasons.Awake {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := map[string]reasons.Awake{}
	for _, id := range ids {
		out[id] = cmp.Or(l.hindered[id], l.checked[id])
	}
	return out
}

// hinder records what the store has against the sleep of a service.
func (l *loop) hinder(id string, why reasons.Awake) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hindered[id] = why
}

// awakeFor returns for how long the reports of the nodes keep a service awake, and why.
func (l *loop) awakeFor(s *store.Service, up []*store.Node, reports map[string]demand.Report) (time.Duration, reasons.Awake) {
	use, known := demand.Total(reports, s.ID)
	for _, n := range up {
		if r := reports[n.ID]; r == nil || r[s.ID].Partial {
			return retry, reasons.Awake{Hindrance: reasons.Unmeasured, Detail: n.Hostname()}
		}
	}
	switch idle := elastic.Sleeps(s).After; {
	case !known, use.Partial:
		return retry, reasons.Awake{Hindrance: reasons.Unwatched}
	case use.Idle < idle:
		return idle - use.Idle, lastUse(use)
	case use.Deaf && !l.wakesWithOthers(s):
		return idle, reasons.Awake{Hindrance: reasons.Deaf}
	}
	return 0, reasons.Awake{}
}

func lastUse(u demand.Use) reasons.Awake {
	why := reasons.Awake{Hindrance: reasons.Used, Detail: "a request", At: time.Now().Add(-u.Idle)}
	switch {
	case u.Client.IsValid():
		why.Detail = "a connection from " + u.Client.WithZone("").String()
	case u.Proxied:
	case u.Idle > 0:
		return reasons.Awake{Hindrance: reasons.Unwatched}
	default:
		why.Detail = "a connection"
	}
	if u.Idle == 0 && u.Connections > 0 {
		why.Hindrance = reasons.InUse
	}
	return why
}

// wakesWithOthers reports whether services depend on s, and all of them sleep. One that is awake may send work without waking anything.
// One that wakes after the first step of s takes that step back.
func (l *loop) wakesWithOthers(s *store.Service) (yes bool) {
	l.Store.View(func(v *store.View) {
		for _, other := range v.Services() {
			if slices.ContainsFunc(services.Needs(v, other), func(needed *store.Service) bool { return needed.ID == s.ID }) {
				if yes = other.Asleep(); !yes {
					return
				}
			}
		}
	})
	return yes
}
