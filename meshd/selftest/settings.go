package selftest

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/dataplane"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/doctor/arrival"
	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/policy"
)

// This file finds settings of the machine and of services that do not work together.

// userRules checks the rules in DOCKER-USER against the ports that are published on this node, and against its tasks' own connections.
func (e *Examiner) userRules() []doctor.Finding {
	chains, err := e.cfg.Dataplane.UserChains(e.cfg.Datapath)
	var rules []string
	e.eachPublisher(func(labels map[string]string, ports []swarm.PortConfig) {
		rules = append(rules, chains.Differing(labels, ports)...)
	})
	slices.Sort(rules)
	found := doctor.UserRules(chains, slices.Compact(rules), err)
	if e.hasCallers() {
		found = append(found, doctor.TaskRules(chains.DifferingForTasks())...)
	}
	return found
}

// closedPorts checks the host's firewall against the ports that are published on this node.
func (e *Examiner) closedPorts() []doctor.Finding {
	var all []policy.Ports
	e.eachPublisher(func(labels map[string]string, ports []swarm.PortConfig) {
		all = append(all, plan.OutsidePorts(labels, ports)...)
	})
	firewall, _ := e.cfg.Dataplane.Firewall() // the check of the firewall has the error
	return arrival.Closed(firewall, policy.JoinPorts(all))
}

// hasCallers reports whether a task of this node can call other machines through the ingress network.
func (e *Examiner) hasCallers() bool {
	return slices.ContainsFunc(e.cfg.Dataplane.View().Tasks,
		func(t protocol.Assignment) bool { return t.Task.ServiceID != "" && !t.HasGateway })
}

func (e *Examiner) eachPublisher(visit func(labels map[string]string, ports []swarm.PortConfig)) {
	view := e.cfg.Dataplane.View()
	for _, n := range view.Networks {
		for _, s := range n.Services {
			visit(s.Labels, s.Ports)
		}
	}
	for _, t := range view.Tasks {
		if !t.HasGateway { // otherwise the engine publishes them
			visit(t.Service.Labels, protocol.HostPorts(t.Endpoint))
		}
	}
}

// ignoredLimits checks that the engine enforces the limits of this node's tasks.
func (e *Examiner) ignoredLimits() []doctor.Finding {
	var services []string
	for _, t := range e.cfg.Dataplane.View().Tasks {
		resources := cmp.Or(t.Task.Spec.Resources, &swarm.ResourceRequirements{})
		if len(e.cfg.Runner.IgnoredLimits(resources.Limits)) > 0 && !slices.Contains(services, t.ServiceName) {
			services = append(services, t.ServiceName)
		}
	}
	return doctor.IgnoredLimits(services, e.cfg.Runner.IgnoredLimits(&swarm.Limit{MemoryBytes: 1, NanoCPUs: 1, Pids: 1}))
}

// Stamp returns a text that changes when Checkup has a reason to run before its time.
func Stamp(e *Examiner) string {
	sum := uint32(0)
	e.eachPublisher(func(_ map[string]string, ports []swarm.PortConfig) {
		for _, p := range ports {
			sum += p.PublishedPort<<16 + p.TargetPort
		}
	})
	return fmt.Sprint(dataplane.RulesGeneration(), sum, len(e.ignoredLimits()), e.hasCallers(), e.currentProof().Failures >= maxFailures)
}
