package checks

import (
	"fmt"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/primary"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// usualStart is how long a task may take to become healthy before the clients that wait for it count.
const usualStart = 30 * time.Second

// conditionOfWay returns the finding for requests or connections that fail on a node, or zero if they are no problem.
func conditionOfWay(c *check.Case, s *store.Service, node string, is store.Condition) (f check.Finding) {
	if r := s.Spec.Mode.Replicated; r != nil && r.Replicas != nil && *r.Replicas == 0 {
		return check.Finding{}
	}
	c.Passed(c.Now.Add(5 * time.Second)) // this is cheaper than to observe all tasks
	f.Subject, f.Check, f.Severity, f.For = check.OfService(s), check.TopicRequests, store.SeverityError, twoSamples
	f.Brief, f.CausedBy = "requests to "+s.Spec.Name+" fail", []string{check.TasksFail(s.ID)}
	runs, starts := false, false
	for _, t := range c.TasksOfService(s.ID) {
		starts = starts || t.Status.State == swarm.TaskStateStarting && tasklife.Wanted(t) && c.Passed(t.UpdatedAt.Add(usualStart))
		if t.Status.State == swarm.TaskStateRunning && t.DesiredState == swarm.TaskStateRunning {
			runs, f.CausedBy = true, append(f.CausedBy, check.NodeDown(t.NodeID), EngineSilent(t.NodeID))
		}
	}
	switch {
	case is.Type != store.RouteUnserved:
		what := map[store.ConditionType]string{store.RouteFails: "requests", store.ConnectionsFail: "connections"}[is.Type]
		f.Cause = fmt.Sprintf("%s to service %s fail: %d of %d for %s on node %s", what, s.Spec.Name, is.Count, is.Total, is.Name, node)
		f.Advice = "see `meshctl service logs " + s.Spec.Name + "`. `meshctl doctor` checks where it listens, and the paths between the nodes"
	case starts && (!runs || primary.Used(s) && s.Primary.Task == ""):
		f.For, f.Cause = threeSamples, fmt.Sprintf("requests to service %s fail: its tasks have started, but are not healthy yet", s.Spec.Name)
		f.Advice = "see what they wait for: `meshctl service logs " + s.Spec.Name + "`"
	case runs || c.Problem(check.TasksFail(s.ID)) != nil || c.Problem(check.ID(store.KindService, s.ID, f.Check, "")) != nil:
		f.For, f.Cause = threeSamples, fmt.Sprintf("requests to service %s fail: node %s reaches no task for %s", s.Spec.Name, node, is.Name)
		f.Advice = "see `meshctl service ps " + s.Spec.Name + "`. If tasks run, `meshctl doctor` tests the connections between the nodes"
	default:
		return check.Finding{} // the check of tasks knows whether the gap is too long for an update, a drain or a move
	}
	return f
}

// runningNodes returns the IDs of the nodes on which a service has a running task.
func runningNodes(c *check.Case, serviceID string) (ids []string) {
	for _, t := range c.TasksOfService(serviceID) {
		if t.Status.State == swarm.TaskStateRunning && t.DesiredState == swarm.TaskStateRunning {
			ids = append(ids, t.NodeID)
		}
	}
	return ids
}

// conditionOfCalls returns the finding for calls that the proxy of a node cannot serve.
func conditionOfCalls(of store.Subject, node string, is store.Condition) (f check.Finding) {
	f.Subject, f.Check, f.Severity, f.For, f.Cause = of, "calls", store.SeverityWarning, twoSamples, "calls fail on node "+node
	f.Advice = fmt.Sprintf("remove %s from the label %s of service %s, unless both ends speak HTTP or gRPC without TLS", is.Name, label.Protocol, of.Name)
	if is.Name == "" {
		f.Severity, f.Advice = store.SeverityError, "the container must leave that port free on its loopback addresses"
	}
	return f
}

// conditionOfPort returns the finding for a port that the HTTP proxy does not get. While only labels for Traefik make routes, it is zero:
// Traefik itself may still serve them.
func conditionOfPort(c *check.Case, n *store.Node, is store.Condition) (f check.Finding) {
	routed := func(s *store.Service) bool { return label.AsksHTTP(label.WithoutTranslated(s.Active().Labels)) }
	switch s := c.ServiceByName(is.Name); {
	case s == nil && is.Name != "", !slices.ContainsFunc(c.Services(), routed):
		return f
	case s == nil:
		f.Subject, f.Severity = check.OfNode(n), store.SeverityWarning
		f.Cause = fmt.Sprintf("another program has port %d on node %s", is.Count, f.Subject.Name)
		f.Advice = fmt.Sprintf("on %s, find it with `ss -ltnp sport = :%d`, and stop it", f.Subject.Name, is.Count)
	default:
		f.Subject, f.Severity, f.Cause = check.OfService(s), store.SeverityError, fmt.Sprintf("service %s publishes port %d", is.Name, is.Count)
		f.Advice = "let it publish another port, or give it a host name with the label " + label.HTTPHost + " instead"
	}
	f.Check, f.For, f.Cause = "ports", twoSamples, f.Cause+", so no service gets requests by its host name there"
	return f
}
