package spec

import (
	"cmp"
	"maps"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/label"
)

// Normalize sets the defaults that Docker sets when it stores a service, such as the mode and the protocol of
// ports. Without them, a comparison of two specs would find differences that do not exist. It also gives switches their stored spelling.
// The order and the failure action of updates stay empty, because their defaults depend on the service.
func Normalize(s *swarm.ServiceSpec) {
	s.Labels = wire.OrEmpty(label.OnService.Stored(s.Labels))
	if c := s.TaskTemplate.ContainerSpec; c != nil {
		if stored := label.OnTask.Stored(c.Labels); !maps.Equal(stored, c.Labels) { // c may be shared with a stored spec
			c.Labels = stored
		}
	}
	if s.TaskTemplate.Runtime == "" {
		s.TaskTemplate.Runtime = swarm.RuntimeContainer
	}
	if c := s.TaskTemplate.ContainerSpec; c != nil && c.Isolation == "" {
		c.Isolation = container.IsolationDefault
	}
	normalizeMode(&s.Mode)
	if p := s.TaskTemplate.RestartPolicy; p != nil && p.Condition == "" {
		p.Condition = swarm.RestartPolicyConditionAny
	}
	if e := s.EndpointSpec; e != nil {
		if e.Mode == "" {
			e.Mode = swarm.ResolutionModeVIP
		}
		for i := range e.Ports {
			if e.Ports[i].Protocol == "" {
				e.Ports[i].Protocol = network.TCP
			}
			if e.Ports[i].PublishMode == "" {
				e.Ports[i].PublishMode = swarm.PortConfigPublishModeIngress
			}
		}
	}
}

func normalizeMode(m *swarm.ServiceMode) {
	one := uint64(1)
	switch {
	case m.ReplicatedJob != nil:
		j := *m.ReplicatedJob
		if j.MaxConcurrent == nil {
			j.MaxConcurrent = &one
		}
		if j.TotalCompletions == nil {
			j.TotalCompletions = j.MaxConcurrent
		}
		m.ReplicatedJob = &j
	case m.Global != nil, m.GlobalJob != nil:
	case m.Replicated == nil || m.Replicated.Replicas == nil:
		m.Replicated = &swarm.ReplicatedService{Replicas: &one}
	}
}

// Defaults for fields that Normalize does not set.
const (
	defaultGrace   = 10 * time.Second
	defaultRestart = 5 * time.Second
	defaultMonitor = 5 * time.Second
)

// WithDefaults returns a copy of the spec in which missing fields have their default values. It does not change s. order is the
// default for updates and rollbacks.
func WithDefaults(s swarm.ServiceSpec, order swarm.UpdateOrder) swarm.ServiceSpec {
	t := &s.TaskTemplate
	if t.ContainerSpec != nil {
		c := *t.ContainerSpec
		if c.StopGracePeriod == nil {
			c.StopGracePeriod = new(defaultGrace)
		}
		if c.DNSConfig == nil {
			c.DNSConfig = &swarm.DNSConfig{}
		}
		t.ContainerSpec = &c
	}
	res := swarm.ResourceRequirements{}
	if t.Resources != nil {
		res = *t.Resources
	}
	if res.Limits == nil {
		res.Limits = &swarm.Limit{}
	}
	if res.Reservations == nil {
		res.Reservations = &swarm.Resources{}
	}
	t.Resources = &res
	t.RestartPolicy = restartDefaults(t.RestartPolicy)
	if t.Placement == nil {
		t.Placement = &swarm.Placement{}
	}
	if !IsJob(s.Mode) {
		s.UpdateConfig, s.RollbackConfig = updateDefaults(s.UpdateConfig, order), updateDefaults(s.RollbackConfig, order)
	}
	if s.EndpointSpec == nil {
		s.EndpointSpec = &swarm.EndpointSpec{Mode: swarm.ResolutionModeVIP}
	}
	return s
}

func restartDefaults(p *swarm.RestartPolicy) *swarm.RestartPolicy {
	out := swarm.RestartPolicy{}
	if p != nil {
		out = *p
	}
	out.Condition = cmp.Or(out.Condition, swarm.RestartPolicyConditionAny)
	if out.Delay == nil {
		out.Delay = new(defaultRestart)
	}
	if out.MaxAttempts == nil {
		out.MaxAttempts = new(uint64(0))
	}
	return &out
}

func updateDefaults(u *swarm.UpdateConfig, order swarm.UpdateOrder) *swarm.UpdateConfig {
	out := swarm.UpdateConfig{Parallelism: 1}
	if u != nil {
		out = *u
	}
	out.FailureAction = cmp.Or(out.FailureAction, swarm.UpdateFailureActionPause)
	out.Monitor = cmp.Or(out.Monitor, defaultMonitor)
	out.Order = cmp.Or(out.Order, order)
	return &out
}
