package addresses

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/report"
	candidates "github.com/meshd/meshd/orchestrator/floating"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/publish"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Findings returns what doctor says about the floating addresses.
func Findings(ctx context.Context, c member.Control) (out []report.Finding) {
	add := func(level report.Level, advice, format string, args ...any) {
		out = append(out, report.Finding{Check: "address", Level: level, Says: fmt.Sprintf(format, args...), Advice: advice})
	}
	for _, a := range current(ctx, c) {
		switch {
		case a.Problem != "":
			add(report.Problem, candidates.Summary(a).Advice(), "%s: %s", a.Address, a.Problem)
		case a.State == candidates.Active:
			add(report.OK, "", "%s is on %s; standby: %s", a.Address, a.Node, strings.Join(a.Standby, ", "))
		default:
			add(report.Unseen, "", "%s is in state %s", a.Address, a.State)
		}
	}
	c.Store().View(func(v *store.View) {
		for _, a := range v.Addresses() {
			for _, s := range v.Services() {
				if missing := unserved(v, s, a); len(missing) > 0 {
					add(report.Problem, "make the service global, and give the address the same constraints",
						"%s may move to %s, where service %s has no task and so refuses connections", a.Addr, strings.Join(missing, ", "), s.Spec.Name)
				}
			}
		}
	})
	return out
}

// unserved returns the candidates without a task of a service that is published on their address, but only where its tasks run.
func unserved(v *store.View, s *store.Service, a *store.Address) []string {
	spec := s.Active()
	if spec.EndpointSpec == nil || !slices.ContainsFunc(spec.EndpointSpec.Ports, func(p swarm.PortConfig) bool {
		on, _ := publish.List(spec.Labels, p.PublishedPort)
		return (p.PublishMode == swarm.PortConfigPublishModeHost || spec.Labels[label.Ingress] == "local") && publish.Names(on, a.Addr)
	}) {
		return nil
	}
	missing := map[string]string{}
	for _, id := range a.Candidates {
		if candidates.NewJudge(v, a).Obstacle(v.Node(id)) == "" {
			missing[id] = candidates.Hostname(v, id)
		}
	}
	for t := range v.EachTaskOfService(s.ID) {
		if tasklife.Wanted(t) && !tasklife.Ended(t) {
			delete(missing, t.NodeID)
		}
	}
	return slices.Sorted(maps.Values(missing))
}
