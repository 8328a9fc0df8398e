package enforce

import "github.com/meshd/meshd/overlay/policy"

// Seen is an event with what was known about its connection at the time. Its Count is zero for a connection that is still open.
type Seen struct {
	policy.Event
	From, To policy.End
	Decision policy.Decision
}

// Decide returns the ends of a new connection, and the decision about it under the state in the filter.
func (e *Enforcer) Decide(c policy.Connection) (source, destination policy.End, d policy.Decision) {
	s := e.judge(e.Index(), c)
	return s.From, s.To, s.Decision
}

// judge does not need e.mu.
func (e *Enforcer) judge(x *policy.Index, c policy.Connection) Seen {
	from, to := x.Ends(c)
	if w := from.Workload; w != nil && to.External {
		to.Names = e.cfg.Names(w, to.Addr)
	}
	return Seen{policy.Event{Connection: c}, from, to, policy.Decide(from, to, c.Protocol, c.Destination.Port(), x.State.Restricted)}
}

// Flush passes the filter's events to Config.Record now.
func (e *Enforcer) Flush() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.flush()
}

func (e *Enforcer) flush() {
	if len(e.Index().State.Workloads) == 0 {
		return
	}
	events, lost, err := e.cfg.Filter.Events()
	if err != nil {
		e.cfg.Logger.Debug("cannot read events of network policy", "error", err)
		lost++
	}
	e.record(events, lost)
}

func (e *Enforcer) record(events []policy.Event, lost uint64) {
	if e.cfg.Record == nil {
		return
	}
	seen := make([]Seen, len(events))
	for i, event := range events {
		seen[i] = e.judge(e.Index(), event.Connection)
		seen[i].Event = event
	}
	e.cfg.Record(seen, lost)
}
