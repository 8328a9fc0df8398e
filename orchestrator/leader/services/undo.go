package services

import (
	"cmp"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// Where a stateless service names no failure action, a failure pauses its update. If that has replaced replicas, it is then rolled back.

// pauseBeforeUndo lets clients see the failure. Docker's exits with 0 after a rollback, and only reports a pause.
const pauseBeforeUndo = 3 * time.Second

// undoesByDefault reports whether an update that fails now is rolled back after its pause.
func (c *cycle) undoesByDefault() bool {
	s := c.service
	if c.givenConfig().FailureAction != "" || s.PreviousSpec == nil || !volumes.Stateless(s) {
		return false
	}
	if c.mayHaveMigrated() || !c.previousRuns() || !c.canRestore() {
		return false
	}
	return c.replacesReplicas() || !slices.Equal(portsOf(s.PreviousSpec), portsOf(&s.Spec)) // old tasks may not listen at new ports
}

// previousRuns reports whether the previous spec is that of the old tasks. After a failed update or a scale command, it is not.
func (c *cycle) previousRuns() bool {
	previous := c.service.PreviousSpec.TaskTemplate
	for _, spec := range c.specs {
		runs := slices.ContainsFunc(c.tasks, func(t *store.Task) bool { return t.SpecVersion == spec.Number && tasklife.Wanted(t) })
		if runs && spec.Number != c.service.SpecVersion && !reflect.DeepEqual(spec.Template, previous) {
			return false
		}
	}
	return !reflect.DeepEqual(*c.template, previous)
}

// mayHaveMigrated reports whether the new version may have changed a database: it comes after a hook or a job, or a service of its stack
// writes to a volume.
func (c *cycle) mayHaveMigrated() bool {
	afterJob := slices.ContainsFunc(order.Dependencies(c.service), func(d order.Dependency) bool { return d.Condition == order.Completed })
	if afterJob || c.service.Spec.Labels[label.PreStart] != "" {
		return true
	}
	return c.service.Stack() != "" && slices.ContainsFunc(c.view.ServicesOf(c.service.Stack()), func(o *store.Service) bool {
		return volumes.Has(o) || slices.ContainsFunc(volumes.Writable(&o.Spec.TaskTemplate), isVolume)
	})
}

func isVolume(m mount.Mount) bool { return m.Type == mount.TypeVolume }

// replacesReplicas reports whether a slot has lost its old task, or is about to.
func (c *cycle) replacesReplicas() bool {
	return slices.ContainsFunc(c.tasks, func(t *store.Task) bool {
		if !c.isCurrent(t) || !tasklife.Wanted(t) {
			return false
		}
		old := c.view.Task(t.Replaces)
		works := tasklife.Started(t) && !tasklife.Ended(t) && !tasklife.Ailing(t)
		return works || old == nil || !tasklife.Wanted(old)
	})
}

// canRestore reports whether all that the previous spec needs is still the service's. Unlike for the failure action rollback, nothing
// is held for it.
func (c *cycle) canRestore() bool {
	old, now := c.service.PreviousSpec, &c.service.Spec
	for key, value := range old.Labels {
		route := strings.HasPrefix(key, label.HTTP+".") && (strings.HasSuffix(key, ".host") || strings.HasSuffix(key, ".path"))
		if (route || key == label.Ranges) && now.Labels[key] != value {
			return false
		}
	}
	lostPort := func(p swarm.PortConfig) bool {
		return !slices.ContainsFunc(portsOf(now), func(q swarm.PortConfig) bool {
			return p.PublishedPort == q.PublishedPort && p.Protocol == q.Protocol && p.PublishMode == q.PublishMode
		})
	}
	lostNetwork := func(n swarm.NetworkAttachmentConfig) bool {
		return c.view.Network(n.Target) == nil && c.view.NetworkByName(n.Target) == nil
	}
	container := cmp.Or(old.TaskTemplate.ContainerSpec, &swarm.ContainerSpec{})
	return !slices.ContainsFunc(portsOf(old), lostPort) && !slices.ContainsFunc(old.TaskTemplate.Networks, lostNetwork) &&
		!slices.ContainsFunc(container.Secrets, func(r *swarm.SecretReference) bool { return c.view.Secret(r.SecretID) == nil }) &&
		!slices.ContainsFunc(container.Configs, func(r *swarm.ConfigReference) bool { return c.view.Config(r.ConfigID) == nil }) &&
		samePublishLabels(old.Labels, now.Labels)
}

// samePublishLabels reports whether two specs publish their ports on the same addresses.
func samePublishLabels(a, b map[string]string) bool {
	for _, labels := range []map[string]string{a, b} {
		for key := range labels {
			if strings.HasPrefix(key, label.Publish) && a[key] != b[key] {
				return false
			}
		}
	}
	return true
}

func portsOf(s *swarm.ServiceSpec) []swarm.PortConfig {
	return cmp.Or(s.EndpointSpec, &swarm.EndpointSpec{}).Ports
}

// undo rolls a paused update back, once no new task is in its first start. One that never becomes healthy may be importing data, so the
// update then stays paused.
func (w statusWriter) undo() {
	status, why := w.current(), w.why()
	if status.State != swarm.UpdateStatePaused || !why.Undoes {
		return
	}
	why.Undoes = false
	cause := strings.TrimPrefix(status.Message, reasons.UndoesText)
	starts := slices.IndexFunc(w.tasks, func(t *store.Task) bool {
		return w.isCurrent(t) && tasklife.Wanted(t) && t.Status.State == swarm.TaskStateStarting && t.Failures == 0
	})
	switch due := w.service.UpdatedAt.Add(pauseBeforeUndo); {
	case w.service.PreviousSpec == nil, !w.canRestore(), starts >= 0 && tasklife.Unhealthy(w.tasks[starts]):
		w.set(status.State, why, updatePaused+cause, nil)
	case due.After(w.now):
		w.d.wake(due)
	case starts < 0:
		why.RolledBack = true
		w.rollback(why, RolledBack+cause)
	}
}
