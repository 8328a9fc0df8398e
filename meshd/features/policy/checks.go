package policy

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/features/policy/policyapi"
	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// examine confirms that the nodes enforce network policy. It returns nothing if there is no policy, or if they do not.
func examine(ctx context.Context, c member.Control, _ report.Problems) []doctor.Finding {
	if c == nil {
		return nil
	}
	switch p, err := list(ctx, c, query{IfUsed: true}); {
	case err != nil:
		return []doctor.Finding{{Check: "policy", Level: doctor.Skipped, Says: "cannot tell whether the rules are in force: " + err.Error()}}
	case len(p.Missing) == 0 && len(p.Workloads)+len(p.Restricted) > 0:
		return []doctor.Finding{{Check: "policy", Level: doctor.OK, Says: "all nodes concerned have acknowledged the rules"}}
	}
	return nil
}

// allChecks returns the checks of which rules and revocations are in force.
func allChecks() []check.Check {
	rules := RulesCheck(func(ctx context.Context, c member.Control) (policyapi.Policy, error) {
		return list(ctx, c, query{IfUsed: true})
	})
	rules.Examine = examine
	return []check.Check{
		rules,
		RevocationsCheck(func(ctx context.Context, c member.Control) ([]policyapi.LateNode, error) {
			return lateNodes(ctx, c, nil)
		}),
	}
}

const topicPolicy = "policy"

// askAgain is the pause between questions while a node has yet to acknowledge a change.
const askAgain = 5 * time.Second

// lateNode adds a finding about a node that lacks a change, and asks again later unless the node is down. It returns nil if that is gone.
func lateNode(q *check.Case, m policyapi.MissingNode, topic, cause, advice string) *check.Finding {
	n := q.Node(m.ID)
	if n == nil {
		return nil
	}
	if placement.Reached(n) || m.Reason != string(protocol.NodeDown) {
		q.Passed(q.Now.Add(askAgain))
	}
	f := q.Warn(check.OfNode(n), topic, catalog.NotInForce, cause, advice)
	f.For, f.CausedBy = check.Transient, check.AnyDown(n.ID)
	return f
}

// expect turns a finding into a note, unless it is listed already. Its time as a note does not count for the problem. f may be nil.
func expect(q *check.Case, f *check.Finding) {
	if f != nil && q.Problem(f.Key()) == nil {
		f.Item, f.Severity = "expected", store.SeverityNote
	}
}

// RulesCheck returns the judge of network policy. list returns all policies, with the nodes that lack them.
func RulesCheck(list func(context.Context, member.Control) (policyapi.Policy, error)) check.Check {
	used := false
	return check.Remote(func(e store.Event) bool {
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
	}, list, func(q *check.Case, p policyapi.Policy) {
		used = len(p.Workloads)+len(p.Restricted)+len(p.Defaults)+len(p.Warnings)+len(p.Missing) > 0
		checkPolicy(q, p)
	})
}

func changesSettings(e store.Event) bool {
	old, _ := e.Old.(*store.Cluster)
	next, is := e.New.(*store.Cluster)
	return is && (old == nil || !maps.Equal(old.Spec.Labels, next.Spec.Labels))
}

func checkPolicy(q *check.Case, p policyapi.Policy) {
	const advice = "`meshctl policy ls` has the details"
	for _, n := range p.Missing {
		f := lateNode(q, n, topicPolicy, n.Hostname+" has not acknowledged the newest rules: "+cmp.Or(n.Error, n.Reason), advice)
		if n.Reason == string(protocol.NodePending) {
			expect(q, f)
		}
	}
	for _, warning := range p.Warnings {
		q.Note(check.OfCluster(), topicPolicy, catalog.PolicyGap, warning, advice).Item = warning
	}
	for _, w := range p.Workloads {
		of := check.OfCluster()
		if s := q.Service(w.ID); s != nil {
			of = check.OfService(s)
		}
		for _, r := range slices.Concat(w.From, w.To) {
			if r.Problem != "" { // its peer may only run now and then
				q.Note(of, topicPolicy, catalog.RuleUnused, fmt.Sprintf("%s: the rule %s allows nothing: %s", w.Name, r.Rule, r.Problem), advice)
			}
		}
	}
}

// RevocationsCheck returns the judge of changes that take access away. list returns the nodes that lack one.
func RevocationsCheck(list func(context.Context, member.Control) ([]policyapi.LateNode, error)) check.Check {
	return check.Remote(func(e store.Event) bool {
		kind := e.Object().Kind()
		return kind == store.KindService || kind == store.KindSecret || changesSettings(e)
	}, list, checkRevocations)
}

func checkRevocations(q *check.Case, late []policyapi.LateNode) {
	const fresh = 3 * time.Second
	for _, n := range late {
		if n.Reason != policyapi.LateHeld {
			f := lateNode(q, n.MissingNode, check.TopicAccess, n.String(), n.Advice())
			if len(n.Changes) == 0 || n.Reason == policyapi.LateUpdating || n.Age < fresh {
				expect(q, f)
			}
			q.Passed(q.Now.Add(fresh - n.Age))
		} else if s := q.ServiceByName(strings.TrimPrefix(n.Changes[0], "service/")); s != nil && s.Hold != nil {
			f := q.Warn(check.OfService(s), check.TopicAccess, catalog.RevocationHeld, n.String(), n.Advice())
			f.CausedBy = []string{check.TasksFail(s.ID)}
			if !s.Hold.Failed {
				expect(q, f)
			}
		}
	}
}
