package audit

import (
	"cmp"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/observe/connections"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/overlay/policy"
)

// absence says why the record does not show what a service needs. It follows the service's name in a sentence.
type absence string

const (
	idle       absence = "was not seen"
	jobNotRun  absence = "has not run during the audit"
	hookNotRun absence = "has not run its pre_start during the audit"
)

// unobservedIn returns the services of a stack whose needs are unknown, by name. began is when the audit began, or zero if that is unknown.
func unobservedIn(v *store.View, stack string, entries []connections.Entry, began time.Time) map[string]absence {
	first := map[policy.Peer]time.Time{}
	for _, e := range entries {
		if !e.Refused && !e.Lookup {
			for _, p := range []policy.Peer{e.From, e.To} {
				first[p] = earlier(cmp.Or(first[p], e.First), e.First)
			}
		}
	}
	unseen := map[string]absence{}
	for _, s := range v.Services() {
		at, seen := first[policy.Peer{Kind: policy.Service, Name: s.Spec.Name}]
		at = later(at, began)
		completed := func(hook bool) bool {
			return !at.IsZero() && slices.ContainsFunc(v.TasksOfService(s.ID), func(t *store.Task) bool {
				return t.Hook() == hook && t.Status.State == swarm.TaskStateComplete && !t.Status.Timestamp.Before(at)
			})
		}
		switch job := tasklife.IsJob(s.Spec.Mode) || order.Once(&s.Spec); {
		case s.Spec.Labels[store.StackLabel] != stack:
		case !seen && job && !completed(false):
			unseen[s.Spec.Name] = jobNotRun
		case !seen && !job && inAudit(v, s):
			unseen[s.Spec.Name] = idle
		case len(order.Hooks(s)) > 0 && !completed(true):
			unseen[s.Spec.Name] = hookNotRun
		}
	}
	return unseen
}

// spare keeps the service in audit mode if it was not seen, and otherwise open to its neighbours that were not.
func (d *ruleSet) spare(unseen map[string]absence) {
	if d.absence = unseen[d.self.Name]; d.absence != "" {
		d.note("Stays in audit mode, because it %s.", d.absence)
		return
	}
	for name, why := range unseen {
		s := d.view.ServiceByName(name)
		if s == nil || !d.reachableBy(netpolicy.Service(s)) {
			continue
		}
		peer := policy.Peer{Kind: policy.Service, Name: name}
		d.from = d.allow(d.from, connections.Key{From: peer, To: d.self}, policy.Rule{Peer: peer})
		if why == idle { // it may be a server
			d.to = d.allow(d.to, connections.Key{From: d.self, To: peer}, policy.Rule{Peer: peer})
		}
		d.note("Open to %s, which %s.", name, why)
	}
}

// reachableBy reports whether the networks and the rules of another service let it connect to this one.
func (d *ruleSet) reachableBy(other netpolicy.Subject) bool {
	p := other.Policy(d.view)
	return slices.ContainsFunc(d.subject.Networks, func(a swarm.NetworkAttachmentConfig) bool { return other.On(d.view, a.Target) }) &&
		(p.Audit || !p.To.Closed || slices.ContainsFunc(p.To.Rules, func(r policy.Rule) bool { return d.includes(r.Peer, d.self) }))
}
