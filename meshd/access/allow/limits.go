package allow

import (
	"cmp"
	"fmt"
	"math"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// usage counts in floating point, so that huge values do not overflow. unbounded is the number of tasks without a memory limit.
type usage struct{ replicas, memory, unbounded float64 }

func (u *usage) plus(o usage) usage {
	return usage{u.replicas + o.replicas, u.memory + o.memory, u.unbounded + o.unbounded}
}

// beyond returns how much more u has than o.
func (u *usage) beyond(o usage) usage {
	return usage{max(u.replicas-o.replicas, 0), max(u.memory-o.memory, 0), max(u.unbounded-o.unbounded, 0)}
}

// add counts tasks. One that reserves several processors counts once for each, since it could otherwise fill a node.
func (u *usage) add(t *swarm.TaskSpec, tasks int) {
	r, n := cmp.Or(t.Resources, &swarm.ResourceRequirements{}), float64(tasks)
	limit, reserved, swap := cmp.Or(r.Limits, &swarm.Limit{}).MemoryBytes, cmp.Or(r.Reservations, &swarm.Resources{}), *cmp.Or(r.SwapBytes, new(int64))
	u.replicas += n * max(1, math.Ceil(float64(reserved.NanoCPUs)/1e9))
	u.memory += n * (float64(max(limit, reserved.MemoryBytes, 0)) + float64(max(swap, 0)))
	if limit <= 0 || swap < 0 {
		u.unbounded += n
	}
}

func (c *check) limited() bool { return c.granted.MaxReplicas > 0 || c.granted.MaxMemory > 0 }

// count adds the tasks that a service runs at once. s may be nil.
func (c *check) count(u *usage, s *store.Service) {
	if s == nil {
		return
	}
	var most usage
	updating := *s
	if s.UpdateStatus == nil && s.SpecVersion > 1 && s.SpecVersion != s.UpdateVersion { // the leader is about to begin
		updating.UpdateStatus = &swarm.UpdateStatus{State: swarm.UpdateStateUpdating}
	}
	for _, spec := range updating.PossibleSpecs() { // the earlier version runs while the new one is held, or returns if that fails
		n := services.Tasks(spec.Mode, c.v.NodeCount())
		if j := spec.Mode.ReplicatedJob; j != nil && j.MaxConcurrent != nil && *j.MaxConcurrent > 0 {
			n = int(min(uint64(n), *j.MaxConcurrent))
		}
		if spec.Labels[label.PreStart] != "" {
			n = max(n, 1)
		}
		var one usage
		one.add(&spec.TaskTemplate, n)
		most = most.plus(one.beyond(most))
	}
	*u = u.plus(most)
}

// others returns what the other services and the one-off commands of the stack use, except for the command with a template.
func (c *check) others(except *swarm.TaskSpec) (u usage) {
	for _, s := range c.v.ServicesOf(c.stack) {
		if s.ID != c.service.ID {
			c.count(&u, s)
		}
		for t := range c.v.EachTaskOfService(s.ID) {
			if t.OneOff == nil || tasklife.Ended(t) {
				continue
			}
			if spec := c.v.Spec(s.ID, t.SpecVersion); spec != nil && (except == nil || spec.Template.ContainerSpec != except.ContainerSpec) {
				u.add(&spec.Template, 1)
			}
		}
	}
	return u
}

func (c *check) limits(old, next *store.Service) {
	if !c.limited() {
		return
	}
	if key := label.ScheduleConcurrency; next.Spec.Labels[key] == "allow" && (old == nil || old.Spec.Labels[key] != "allow") {
		c.refuse("label %s=allow would lift the limits of the stack: use another value", key)
	}
	before := c.others(nil)
	after := before
	c.count(&before, old)
	c.count(&after, next)
	c.fit(before, after)
}

// limitsOfAll is limits for the services of a deploy. They arrive in any order, so each counts with the larger of its two versions.
func (c *check) limitsOfAll(all []*store.Service, prune bool) {
	if !c.limited() {
		return
	}
	var before, growth usage
	if c.service = (&store.Service{}); !prune {
		before = c.others(nil)
	}
	for _, s := range all {
		var old, next usage
		c.count(&old, c.v.Service(s.ID))
		c.count(&next, s)
		if growth = growth.plus(next.beyond(old)); prune {
			before = before.plus(old)
		}
	}
	c.fit(before, before.plus(growth))
}

func (c *check) roomForCommand(t *swarm.TaskSpec) {
	if c.limited() {
		before := c.others(t)
		c.count(&before, c.service)
		after := before
		after.add(t, 1)
		c.fit(before, after)
	}
}

// fit lets a stack that is above a limit change, as long as it does not grow.
func (c *check) fit(before, after usage) {
	const mib = 1 << 20
	if limit := float64(c.granted.MaxReplicas); limit > 0 && after.replicas > max(limit, before.replicas) {
		text := fmt.Sprintf("Replicas: the stack would have %.0f, and its limit is %.0f", after.replicas, limit)
		c.ask(need{text, "max-replicas", fmt.Sprintf("%.0f", after.replicas)})
	}
	switch limit, needed := float64(c.granted.MaxMemory), math.Ceil(after.memory/mib); {
	case limit == 0:
	case after.unbounded > before.unbounded:
		c.refuse("Resources: the stack's memory is limited, so set deploy.resources.limits.memory or --limit-memory, and no unlimited swap")
	case after.memory > max(limit, before.memory):
		text := fmt.Sprintf("Resources: the stack would have %.0f MiB of memory, and its limit is %.0f MiB", needed, limit/mib)
		c.ask(need{text, "max-memory", fmt.Sprintf("%.0fM", needed)})
	}
}
