package problems

import (
	"slices"

	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/orchestrator/store"
)

// ForStack returns what the users of a stack see of a problem, or nil if it does not affect that stack.
func ForStack(p *store.Problem, stack string) *store.Problem { return visiblePart(p, only(stack)) }

func only(stack string) func(string) bool { return func(s string) bool { return s == stack } }

// inStacks returns a problem without its effects on other stacks, or nil if it affects none of the selected ones.
func inStacks(p *store.Problem, selected func(stack string) bool) *store.Problem {
	part := *p
	part.Effects = slices.DeleteFunc(slices.Clone(p.Effects), func(e store.Effect) bool { return !selected(e.Subject.Stack) })
	switch {
	case selected(p.Subject.Stack):
	case len(part.Effects) == 0:
		return nil
	default:
		part.Output, part.Task, part.Logs = "", "", false
	}
	return &part
}

// visiblePart is inStacks for a user of these stacks. The text and the severity of a cause elsewhere may tell of other stacks.
func visiblePart(p *store.Problem, sees func(stack string) bool) *store.Problem {
	if p = inStacks(p, sees); p == nil || sees(p.Subject.Stack) {
		return p
	}
	p.Severity, p.Advice = p.Effects[0].Severity, "ask an admin about problem "+p.ID
	if p.Cause = "node " + p.Subject.Name + " has a problem (" + p.Reason + ")"; p.Subject.Kind != store.KindNode {
		p.Subject, p.Cause = check.OfCluster(), "something outside of your stacks has a problem"
	}
	return p
}
