package spec

import (
	"cmp"
	"errors"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/lint"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
)

// violation is an error in a spec that earlier versions of meshd accepted. A service that already has one can still be updated and
// rolled back, if it gets no new one.
type violation struct {
	cause cause
	err   error
}

// cause identifies a violation: it is the same one if the same rule refuses the same values, whatever the message says.
type cause struct {
	rule string
	// at names the element of a list or a map, and value is what the rule refuses. Both must be comparable.
	at, value any
}

type violations []violation

// add adds a violation, unless err is nil.
func (v *violations) add(c cause, err error) {
	if err != nil {
		*v = append(*v, violation{c, err})
	}
}

// join returns all violations as one error, or nil.
func (v violations) join() error {
	var all []error
	for _, one := range v {
		all = append(all, one.err)
	}
	return errors.Join(all...)
}

// CheckNewViolations returns the first violation in a spec that is neither in the current nor in the previous spec
// of the stored service. stored is nil for a new service.
func CheckNewViolations(s *swarm.ServiceSpec, stored *store.Service) error {
	found := findViolations(s)
	if len(found) == 0 {
		return nil
	}
	known := map[cause]bool{}
	for _, before := range specsOf(stored) {
		for _, v := range findViolations(before) {
			known[v.cause] = true
		}
	}
	for _, v := range found {
		if !known[v.cause] {
			return v.err
		}
	}
	return nil
}

// findViolations checks a spec that ValidateUpdate has accepted. Add new checks here if a released version of meshd
// does not have them.
func findViolations(s *swarm.ServiceSpec) (out violations) {
	t := &s.TaskTemplate
	for _, key := range keysOf(s.Labels) {
		if err := plan.CheckPublishCount(key, s.Labels[key]); err != nil {
			out.add(cause{"publish count", key, strings.Count(s.Labels[key], ",")}, fault.Invalid("%v", err))
		}
	}
	for _, m := range lint.Service(s) {
		if m.Lost {
			out.add(cause{rule: "label", value: m.Says}, fault.Invalid("%v", m))
		}
	}
	if c := t.ContainerSpec; placement.ReadsSocket(c) && label.IsOn(c.Labels[label.EngineSocket]) {
		out.add(cause{rule: "socket"},
			fault.Invalid("container label %s gives full access to the engine, but its socket is mounted read-only: remove one", label.EngineSocket))
	}
	out = append(out, processViolations(t.ContainerSpec)...)
	if c, err := expandTemplates(s); err != nil {
		out.add(cause{rule: "templates"}, err)
	} else {
		out = append(out, validateTexts(s, c)...)
		for _, m := range c.Mounts {
			out.add(validateMountOptions(m))
		}
		for _, u := range c.Ulimits {
			out.add(cause{rule: "ulimit", value: u.Name}, validateUlimit(u))
		}
		if c.Healthcheck != nil && len(c.Healthcheck.Test) > 0 {
			out.add(cause{rule: "health check", value: c.Healthcheck.Test[0]}, validateTest(c.Healthcheck.Test))
		}
	}
	if r := t.Resources; r != nil && r.Limits != nil {
		out.add(cause{rule: "CPU limit", value: r.Limits.NanoCPUs}, validateCPUs(r.Limits.NanoCPUs, minCPULimit))
		out.add(cause{rule: "memory limit", value: r.Limits.MemoryBytes}, validateMemory(r.Limits.MemoryBytes, limits.EngineMemory))
	}
	if p := t.Placement; p != nil {
		platforms, size := count{"Placement: Platforms", len(p.Platforms), limits.Constraints}, placementSize(p)
		out.add(cause{rule: "count", value: platforms}, checkCounts(platforms))
		out.add(cause{rule: "placement size", value: size}, checkPlacementSize(size))
	}
	if r := t.Resources; r != nil && r.Reservations != nil {
		generics := count{"Resources: Reservations: GenericResources", len(r.Reservations.GenericResources), limits.Generics}
		out.add(cause{rule: "count", value: generics}, checkCounts(generics))
	}
	if s.EndpointSpec != nil {
		out = append(out, portViolations(s.EndpointSpec.Ports)...)
	}
	return out
}

func portViolations(ports []swarm.PortConfig) (out violations) {
	names := 0
	modes := map[hostPort]swarm.PortConfigPublishMode{}
	for _, p := range ports {
		names += len(p.Name)
		if p.PublishedPort == 0 {
			continue
		}
		published := publishedPortOf(p)
		if cmp.Or(modes[published.hostPort], published.mode) != published.mode {
			out.add(cause{rule: "both modes", value: published.hostPort},
				fault.Invalid("EndpointSpec: duplicate published ports provided: %d/%s in both modes", published.port, published.protocol))
		}
		modes[published.hostPort] = published.mode
	}
	if names > limits.PortNames {
		out.add(cause{rule: "port names", value: names},
			fault.Invalid("EndpointSpec: the names of the ports take %d bytes, at most %d are allowed", names, limits.PortNames))
	}
	return out
}
