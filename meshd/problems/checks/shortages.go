package checks

import (
	"fmt"
	"slices"

	"github.com/docker/go-units"

	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
)

// shortageText says what the kernel denies to a task, or returns "" for other conditions.
func shortageText(is store.Condition) string {
	switch is.Type {
	case store.ProcessKilled:
		if is.Total > 0 {
			return "the kernel has killed one of its processes at the memory limit of " + units.BytesSize(float64(is.Total))
		}
		return "the kernel has killed one of its processes for lack of memory"
	case store.MountFull:
		return "the disk of its mount " + is.Name + " is full"
	case store.CPUThrottled:
		return "it is throttled at its CPU limit"
	case store.ProcessLimit:
		return "it has reached its limit of processes"
	case store.FileLimit:
		return fmt.Sprintf("it has reached its limit of %d open files", is.Total)
	default:
		return ""
	}
}

// shortagesOf returns clauses for the cause of a service's problem, with one node for each kind of shortage.
func shortagesOf(c *check.Case, s *store.Service) (text string) {
	var told []store.ConditionType
	for _, reported := range c.AllConditions() {
		n := c.Node(reported.NodeID)
		for _, is := range reported.List {
			if is.Service == s.ID && shortageText(is) != "" && placement.Reached(n) && !slices.Contains(told, is.Type) {
				text, told = text+fmt.Sprintf("; on node %s, %s", check.OfNode(n).Name, shortageText(is)), append(told, is.Type)
			}
		}
	}
	return text
}

// conditionOfTask returns the finding for a shortage that is a problem even without traffic.
func conditionOfTask(s *store.Service, n *store.Node, is store.Condition) (f check.Finding) {
	f.Subject, f.Check, f.Severity = check.OfService(s), string(is.Type), store.SeverityError
	f.Cause = fmt.Sprintf("service %s runs on node %s, but %s", s.Spec.Name, check.OfNode(n).Name, shortageText(is))
	switch {
	case is.Type == store.MountFull:
		f.For, f.Brief, f.CausedBy = twoSamples, s.Spec.Name+" cannot write to "+is.Name, []string{check.NodeDown(n.ID), check.DiskFull(n.ID)}
		f.Advice = fmt.Sprintf("make room there, or enlarge the disk. `docker service inspect --pretty %s` shows what is mounted", s.Spec.Name)
	case is.Total > 0:
		f.Advice = fmt.Sprintf("give it more: `docker service update --limit-memory SIZE %s`. Or let it start fewer workers", s.Spec.Name)
	default:
		f.Advice = "`meshctl service stats` shows what uses the memory of that node"
	}
	return f
}
