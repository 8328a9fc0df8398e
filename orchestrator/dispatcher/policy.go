package dispatcher

import (
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/meshd/meshd/orchestrator/dispatcher/render"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/store"
)

// policyTracker finds the services and attachments whose policy a commit may have changed, also through other objects.
//
// It does not compare policies. Sessions build them from views that may be newer than the commit, so they may have sent one that the
// tracker never sees.
type policyTracker struct {
	// rules has an entry for each service and attachment with rules, and two for a held version with other ones.
	rules map[key][]ruleText
}

// ruleText has the text of rules in lower case, and the stack in which their short names are resolved.
type ruleText struct{ text, stack string }

func newPolicyTracker(v *store.View) *policyTracker {
	p := &policyTracker{rules: map[key][]ruleText{}}
	for _, s := range v.Services() {
		p.remember(key{id: s.ID}, s.Spec.Labels, s.Active().Labels)
	}
	for t := range v.EachTask() {
		if t.Attached() {
			p.remember(key{endpoint: true, id: t.ID}, t.Labels)
		}
	}
	return p
}

func (p *policyTracker) remember(k key, labels ...map[string]string) {
	delete(p.rules, k)
	for _, l := range labels {
		if text := l[label.AllowFrom] + l[label.AllowTo]; text != "" {
			p.rules[k] = slices.Compact(append(p.rules[k], ruleText{strings.ToLower(text), l[store.StackLabel]}))
		}
	}
}

// observe adds to a change set what a commit means for policies.
func (p *policyTracker) observe(v *store.View, commit store.Commit, c *changeSet) {
	stale := map[key]bool{}
	for _, e := range commit.Events {
		switch o := e.Object().(type) {
		case *store.Service:
			p.observeService(v, e, stale)
		case *store.Task:
			if o.Attached() {
				p.observeAttachment(v, e, stale)
			}
		case *store.Network:
			old, next := versions[*store.Network](e)
			if !maps.Equal(networkDefault(old), networkDefault(next)) {
				markSubjects(v, stale, func(s netpolicy.Subject) bool { return render.ListsNetwork(s.Networks, o) })
			}
		case *store.Cluster:
			if old, next := versions[*store.Cluster](e); old != nil && next != nil {
				observeDefaults(v, old, next, stale)
				c.restricted = labelChanged(old, next, label.Restricted)
			}
		}
	}
	c.policy = len(stale) > 0 || c.restricted
	for k := range stale {
		c.addWorkload(v, k)
	}
}

// versions returns the object before and after an event. One of them may be nil.
func versions[T store.Object](e store.Event) (old, next T) {
	old, _ = e.Old.(T)
	next, _ = e.New.(T)
	return old, next
}

func (p *policyTracker) observeService(v *store.View, e store.Event, stale map[key]bool) {
	old, next := versions[*store.Service](e)
	k := key{id: e.Object().Key()}
	if next == nil {
		delete(p.rules, k)
	} else {
		p.remember(k, next.Spec.Labels, next.Active().Labels)
	}
	if old != nil && next != nil {
		if policyDiffers(v, netpolicy.Service(old), netpolicy.Service(next)) || policyDiffers(v, netpolicy.Hook(old), netpolicy.Hook(next)) {
			stale[k] = true
		}
		if old.Spec.Name == next.Spec.Name && old.Spec.Labels[store.StackLabel] == next.Spec.Labels[store.StackLabel] {
			return
		}
	}
	p.markMentions(old, stale)
	p.markMentions(next, stale)
}

// markMentions marks those whose rules may name a service, which may be nil.
func (p *policyTracker) markMentions(s *store.Service, stale map[key]bool) {
	if s == nil {
		return
	}
	name, stack := strings.ToLower(s.Spec.Name), s.Spec.Labels[store.StackLabel]
	short := strings.TrimPrefix(name, strings.ToLower(stack)+"_")
	mentions := func(r ruleText) bool {
		return strings.Contains(r.text, name) || r.stack == stack && strings.Contains(r.text, short)
	}
	for k, versions := range p.rules {
		if slices.ContainsFunc(versions, mentions) {
			stale[k] = true
		}
	}
}

func (p *policyTracker) observeAttachment(v *store.View, e store.Event, stale map[key]bool) {
	old, next := versions[*store.Task](e)
	k := key{endpoint: true, id: e.Object().Key()}
	if next == nil {
		delete(p.rules, k)
		return
	}
	p.remember(k, next.Labels)
	if old != nil && policyDiffers(v, netpolicy.Container(old), netpolicy.Container(next)) {
		stale[k] = true
	}
}

// policyDiffers reports whether two versions of a subject may get different verdicts.
func policyDiffers(v *store.View, a, b netpolicy.Subject) bool {
	return a.Stack != b.Stack || (a.Closed(v) || b.Closed(v)) && !reflect.DeepEqual(a, b)
}

func networkDefault(n *store.Network) map[string]string {
	if n == nil {
		return nil
	}
	return label.OfPolicy(n.Spec.Labels)
}

func observeDefaults(v *store.View, old, next *store.Cluster, stale map[key]bool) {
	if maps.Equal(old.Spec.Labels, next.Spec.Labels) {
		return
	}
	markSubjects(v, stale, func(s netpolicy.Subject) bool { return labelChanged(old, next, label.PolicyOfStack+s.Stack) })
}

func labelChanged(old, next *store.Cluster, l string) bool {
	was, had := old.Spec.Labels[l]
	is, has := next.Spec.Labels[l]
	return was != is || had != has
}

// markSubjects marks all services and attachments that match.
func markSubjects(v *store.View, stale map[key]bool, match func(netpolicy.Subject) bool) {
	for _, s := range v.Services() {
		if match(netpolicy.Service(s)) || match(netpolicy.Hook(s)) {
			stale[key{id: s.ID}] = true
		}
	}
	for t := range v.EachTask() {
		if t.Attached() && match(netpolicy.Container(t)) {
			stale[key{endpoint: true, id: t.ID}] = true
		}
	}
}

// addWorkload adds a service with its tasks, or an attachment.
func (c *changeSet) addWorkload(v *store.View, k key) {
	add := func(t *store.Task) {
		if t == nil || !render.Live(t) {
			return
		}
		c.tasksByNode[t.NodeID] = append(c.tasksByNode[t.NodeID], t.ID)
		if t.Hook() || t.Attached() {
			c.addEndpoints(t)
		}
	}
	if k.endpoint {
		add(v.Task(k.id))
		return
	}
	c.services[k.id] = true
	for t := range v.EachTaskOfService(k.id) {
		add(t)
	}
}
