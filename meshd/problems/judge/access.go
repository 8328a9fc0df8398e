package judge

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

const checkAccess, checkPolicy = "access", "policy"

// askAgain is the pause between questions while a node has yet to acknowledge a change.
const askAgain = 5 * time.Second

// asking returns a judge that calls ask after the changes that concern it, and judges the response together with the state. The calls
// may read all services or tasks, so they take only a small share of the time.
func asking[T any](s *store.Store, concerns func(store.Event) bool, ask func(context.Context) (T, error), find func(*inquiry, T)) Judge {
	const idleShare, maxRest = 100, 20 * time.Second
	var response T
	var rested time.Time
	return Judge{
		Observe: func(e store.Event, touch func(string)) {
			if concerns(e) && !e.Unchanged() {
				touch("")
			}
		},
		Ask: func(ctx context.Context, c *Case) error {
			if c.Passed(rested) {
				began := time.Now()
				next, err := ask(ctx)
				if err != nil {
					return err
				}
				response, rested = next, time.Now().Add(min(idleShare*time.Since(began), maxRest))
			}
			s.View(func(v *store.View) {
				q := &inquiry{Case: c}
				c.View = v
				find(q, response)
				q.finish()
				c.View = nil
			})
			return nil
		},
	}
}

// lateNode adds a finding about a node that lacks a change, and asks again later unless the node is down. It returns nil if that is gone.
func lateNode(q *inquiry, m report.MissingNode, check, cause, advice string) *Finding {
	n := q.Node(m.ID)
	if n == nil {
		return nil
	}
	if placement.Reached(n) || m.Reason != string(protocol.NodeDown) {
		q.Passed(q.Now.Add(askAgain))
	}
	f := q.warn(OfNode(n), check, catalog.NotInForce, cause, advice)
	f.For, f.CausedBy = underWay, anyDown(n.ID)
	return f
}

// excuse turns a finding into a note, unless it is listed already. Its time as a note does not count for the problem. f may be nil.
func (q *inquiry) excuse(f *Finding) {
	if f != nil && q.Problem(f.id()) == nil {
		f.Item, f.Severity = "expected", store.SeverityNote
	}
}

// Policy returns the judge of network policy. list returns all policies, with the nodes that lack them.
func Policy(s *store.Store, list func(context.Context) (report.Policy, error)) Judge {
	used := false
	return asking(s, func(e store.Event) bool {
		switch o := e.Object().(type) {
		case *store.Task: // a task brings its rules to a node
			old, _ := e.Old.(*store.Task)
			return (used || label.OfPolicy(o.Labels) != nil) && (o.Attached() || e.Action != store.Update || old.NodeID != o.NodeID)
		case *store.Service:
			c := o.Spec.TaskTemplate.ContainerSpec
			return used || label.OfPolicy(o.Spec.Labels) != nil || c != nil && label.OfPolicy(c.Labels) != nil
		case *store.Network:
			return used || label.OfPolicy(o.Spec.Labels) != nil
		case *store.Node:
			return used
		}
		return changesSettings(e)
	}, list, func(q *inquiry, p report.Policy) {
		used = len(p.Workloads)+len(p.Restricted)+len(p.Defaults)+len(p.Warnings)+len(p.Missing) > 0
		judgePolicy(q, p)
	})
}

func changesSettings(e store.Event) bool {
	old, _ := e.Old.(*store.Cluster)
	next, is := e.New.(*store.Cluster)
	return is && (old == nil || !maps.Equal(old.Spec.Labels, next.Spec.Labels))
}

func judgePolicy(q *inquiry, p report.Policy) {
	const advice = "`meshctl policy ls` has the details"
	for _, n := range p.Missing {
		f := lateNode(q, n, checkPolicy, n.Hostname+" has not acknowledged the newest rules: "+cmp.Or(n.Error, n.Reason), advice)
		if n.Reason == string(protocol.NodePending) {
			q.excuse(f)
		}
	}
	for _, warning := range p.Warnings {
		q.note(OfCluster(), checkPolicy, catalog.PolicyGap, warning, advice).Item = warning
	}
	for _, w := range p.Workloads {
		of := OfCluster()
		if s := q.Service(w.ID); s != nil {
			of = OfService(s)
		}
		for _, r := range slices.Concat(w.From, w.To) {
			if r.Problem != "" { // its peer may only run now and then
				q.note(of, checkPolicy, catalog.RuleUnused, fmt.Sprintf("%s: the rule %s allows nothing: %s", w.Name, r.Rule, r.Problem), advice)
			}
		}
	}
}

// Revocations returns the judge of changes that take access away. list returns the nodes that lack one.
func Revocations(s *store.Store, list func(context.Context) ([]report.LateNode, error)) Judge {
	return asking(s, func(e store.Event) bool {
		kind := e.Object().Kind()
		return kind == store.KindService || kind == store.KindSecret || changesSettings(e)
	}, list, judgeRevocations)
}

func judgeRevocations(q *inquiry, late []report.LateNode) {
	const fresh = 3 * time.Second
	for _, n := range late {
		if n.Reason != report.LateHeld {
			f := lateNode(q, n.MissingNode, checkAccess, n.String(), n.Advice())
			if len(n.Changes) == 0 || n.Reason == report.LateUpdating || n.Age < fresh {
				q.excuse(f)
			}
			q.Passed(q.Now.Add(fresh - n.Age))
		} else if s := q.ServiceByName(strings.TrimPrefix(n.Changes[0], "service/")); s != nil && s.Hold != nil {
			f := q.warn(OfService(s), checkAccess, catalog.RevocationHeld, n.String(), n.Advice())
			if f.CausedBy = []string{TasksFail(s.ID)}; !s.Hold.Failed {
				q.excuse(f)
			}
		}
	}
}
