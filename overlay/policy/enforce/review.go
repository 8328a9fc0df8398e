package enforce

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/overlay/wellknown"
)

// changes has what has changed since the last review of the tracked connections. Most changes add or remove a task, and need none.
type changes struct {
	due bool
	// outbound has the IDs of workloads whose rules for outbound connections have changed.
	outbound map[string]bool
	// vacant has addresses without an owner that may have connections, with their last owner if that is known. The connections stay until
	// there is another owner, so that their clients get the load balancer's resets.
	vacant map[place]owner
	// reused has the addresses that have another owner.
	reused map[place]bool
}

type owner struct{ workload, task string }

func newChanges() changes {
	return changes{outbound: map[string]bool{}, vacant: map[place]owner{}, reused: map[place]bool{}}
}

// note adds the differences between two states.
func (c *changes) note(old, next policy.State) {
	if len(next.Workloads) == 0 {
		*c = newChanges()
		return
	}
	c.due = c.due || !old.SameOutside(next)
	for _, was := range old.Workloads {
		if w, _ := find(next, was.ID); w != was {
			for _, a := range was.Addresses {
				c.vacant[placeOf(a)] = owner{was.ID, a.Task}
			}
		}
	}
	for _, w := range next.Workloads {
		was, _ := find(old, w.ID)
		if was == w {
			continue
		}
		c.occupy(w)
		if was != nil && !was.SameRights(w) {
			sameOutbound := was.Policy.Equal(policy.Policy{From: was.Policy.From, To: w.Policy.To, Audit: w.Policy.Audit})
			c.due, c.outbound[w.ID] = true, c.outbound[w.ID] || !sameOutbound
		}
	}
}

// occupy notes that a workload has its addresses.
func (c *changes) occupy(w *policy.Workload) {
	for _, a := range w.Addresses {
		at := placeOf(a)
		if last, vacant := c.vacant[at]; vacant && last != (owner{w.ID, a.Task}) {
			c.due, c.reused[at] = true, c.reused[at] || last != owner{} || a.Local
		}
		delete(c.vacant, at)
	}
}

// review ends the tracked connections that are forbidden or belong to the former owner of an address, and records those in audit mode.
func (e *Enforcer) review() error {
	x := e.Index()
	if !e.changes.due || len(x.State.Workloads) == 0 {
		return nil
	}
	tracked, err := e.cfg.Filter.Connections()
	if err != nil {
		return err
	}
	next := newChanges()
	var stale, forbidden []policy.Connection
	open := map[policy.Event]bool{}
	for _, c := range tracked {
		from, to := place{c.VNI, c.Source.Addr()}, place{c.VNI, c.Destination.Addr()}
		switch seen := e.judge(x, c); {
		case e.changes.reused[from] || e.changes.reused[to]:
			stale = append(stale, c)
		case unknown(seen.From) || unknown(seen.To):
			for _, end := range []policy.End{seen.From, seen.To} {
				if at := (place{c.VNI, end.Addr}); unknown(end) {
					next.vacant[at] = e.changes.vacant[at]
				}
			}
		case toResolver(x.State, c):
		case seen.Decision.Verdict() == policy.Refused && !e.grantedEarlier(seen):
			forbidden = append(forbidden, c)
		case audited(seen.From) || audited(seen.To):
			open[policy.Event{Connection: withoutSourcePort(c)}] = true
		}
	}
	e.record(slices.AppendSeq(e.destroy(x, forbidden), maps.Keys(open)), 0) // before End, which would stop the resets
	if ended := append(stale, forbidden...); len(ended) > 0 {
		if err := e.cfg.Filter.End(ended); err != nil {
			return err
		}
	}
	e.changes = next
	return nil
}

// grantedEarlier reports whether a rule for a DNS name must have allowed a connection. The lookup may be forgotten by now.
func (e *Enforcer) grantedEarlier(s Seen) bool {
	w := s.From.Workload
	if !s.To.External || s.Decision.Source.Restricted.IsValid() || e.changes.outbound[w.ID] {
		return false
	}
	return slices.ContainsFunc(w.Policy.To.Rules, func(r policy.Rule) bool {
		return r.Peer.Kind == policy.Name && r.Ports.Contains(s.Protocol, s.Destination.Port())
	})
}

func unknown(end policy.End) bool { return end.Workload == nil && !end.External }

func audited(end policy.End) bool { return end.Workload != nil && end.Workload.Policy.Audit }

func toResolver(s policy.State, c policy.Connection) bool {
	return c.Destination.Port() == wellknown.DNSPort && slices.Contains(s.Gateways, c.Destination.Addr())
}

func withoutSourcePort(c policy.Connection) policy.Connection {
	c.Source = netip.AddrPortFrom(c.Source.Addr(), 0)
	return c
}
