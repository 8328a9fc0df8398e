package floating

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/features/floating/floatingapi"
	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/publish"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

func checks() []check.Check {
	addresses := check.Cluster(nil, checkAddresses)
	addresses.Examine = examine
	return []check.Check{addresses, check.EachService(check.HasPorts, checkUnserved)}
}

// examine asks the nodes about the floating addresses, which needs no leader. It leaves out those in the list of problems.
func examine(ctx context.Context, c member.Control, listed report.Problems) (out []report.Finding) {
	if c == nil {
		return nil
	}
	add := func(level report.Level, advice, format string, args ...any) {
		out = append(out, report.Finding{Check: "address", Level: level, Says: fmt.Sprintf(format, args...), Advice: advice})
	}
	for _, a := range current(ctx, c) {
		switch {
		case listed.Affects(a.Address.String()):
		case a.Problem != "":
			add(report.Problem, a.Advice(), "%s: %s", a.Address, a.Problem)
		case a.State == floatingapi.Active:
			add(report.OK, "", "%s is on %s; standby: %s", a.Address, a.Node, strings.Join(a.Standby, ", "))
		default:
			add(report.Skipped, "", "%s is in state %s", a.Address, a.State)
		}
	}
	return out
}

const topicAddress = "address"

// checkAddresses reports floating addresses that may not answer, or that no node could take over.
func checkAddresses(q *check.Case) {
	q.Reads(store.KindAddress)
	for _, a := range q.Addresses() {
		q.Reads(store.KindAddressReport, store.KindNode, store.KindNetwork)
		s := Summarize(q.View, a, nil)
		if s.Problem == "" {
			continue
		}
		f := q.Warn(store.Subject{Kind: store.KindAddress, ID: a.Key(), Name: a.Key()}, topicAddress, catalog.AddressAtRisk,
			a.Key()+": "+s.Problem, s.Advice())
		f.Item, f.For = "", check.Transient
		if !s.Held() {
			f.Reason, f.Severity = unheldReason(s.State), store.SeverityError
		}
		if s.State == floatingapi.Conflict || s.Held() && len(s.Standby) > 0 {
			continue
		}
		j := NewEligibility(q.View, a)
		for _, n := range q.Nodes() {
			active := *n
			active.Spec.Availability, active.Stopping = swarm.NodeAvailabilityActive, false
			switch {
			case j.Excluded(&active) != "":
			case s.Held() && n.Spec.Availability != active.Spec.Availability && j.Excluded(n) != "": // a user has drained or paused the standby
				f.Item, f.Severity = "maintenance", store.SeverityNote
			case !placement.Reached(n):
				f.CausedBy = append(f.CausedBy, check.NodeDown(n.ID))
			}
		}
	}
}

// unheldReason returns the reason for a floating address that has a problem, and is not held by exactly one node.
func unheldReason(state string) (reason string) {
	switch state {
	case floatingapi.Conflict:
		return catalog.AddressConflict
	case floatingapi.Unknown:
		return catalog.AddressUnknown
	}
	return catalog.AddressDown
}

// checkUnserved reports a service that is published on a floating address, but only on the nodes with its tasks, if others may take it.
func checkUnserved(q *check.Case, s *store.Service) {
	labels := s.Active().Labels
	for _, p := range s.Active().EndpointSpec.Ports {
		on, _ := publish.List(labels, p.PublishedPort)
		if on == "" || p.PublishMode != swarm.PortConfigPublishModeHost && labels[label.Ingress] != "local" {
			continue
		}
		q.Reads(store.KindAddress)
		for _, a := range slices.DeleteFunc(q.Addresses(), func(a *store.Address) bool { return !publish.Names(on, a.Addr) }) {
			if missing := candidatesWithoutTask(q, s, a); missing != "" {
				f := q.Warn(check.OfService(s), topicAddress, catalog.AddressUnserved,
					fmt.Sprintf("%s may move to %s, where service %s has no task and so refuses connections", a.Addr, missing, s.Spec.Name),
					"make the service global, and give the address the same constraints")
				f.For, f.CausedBy = check.Transient, []string{check.TasksFail(s.ID)}
			}
		}
	}
}

func candidatesWithoutTask(q *check.Case, s *store.Service, a *store.Address) string {
	q.Reads(store.KindAddressReport, store.KindNode)
	q.ReadsTasks(s)
	j, missing := NewEligibility(q.View, a), map[string]string{}
	for _, id := range a.Candidates {
		if j.Blocker(q.Node(id)) == "" {
			missing[id] = Hostname(q.View, id)
		}
	}
	for t := range q.EachTaskOfService(s.ID) {
		if tasklife.Wanted(t) && !tasklife.Ended(t) {
			delete(missing, t.NodeID)
		}
	}
	return strings.Join(slices.Sorted(maps.Values(missing)), ", ")
}
