package spec

import (
	"cmp"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// CheckGrowth returns an error if the leader must not store a service with more replicas. An earlier version may have stored its labels
// without a check.
func CheckGrowth(v *store.View, s *store.Service) error {
	return cmp.Or(AdmitScaling(v, s.Active(), s), checkTasks(v, s.Active(), s.ID), checkPublished(v, s.Active(), s.ID))
}

// checkTasks returns an error if the services of the swarm would request more tasks than allowed. A service that
// is already above the limit can still be changed if it does not request more tasks than before.
func checkTasks(v *store.View, spec *swarm.ServiceSpec, selfID string) error {
	stored := v.Service(selfID)
	if nodes := v.NodeCount(); spec.Mode.ReplicatedJob == nil && services.Tasks(spec.Mode, nodes) <= tasksOf(stored, nodes) {
		return nil
	}
	return v.CheckQuota(func(v *store.View) (bool, error) { return sumTasks(v, spec, selfID) })
}

func sumTasks(v *store.View, spec *swarm.ServiceSpec, selfID string) (ample bool, err error) {
	nodes := v.NodeCount()
	requested, limit := services.Tasks(spec.Mode, nodes), limits.Tasks(v.Cluster())
	before, others := 0, 0
	for _, o := range v.Services() {
		switch n := services.Tasks(o.Spec.Mode, nodes); {
		case o.ID == selfID:
			before = n
		case n <= limit: // ignore larger services of earlier versions, or no service could be created
			others += n
		}
	}
	const advice = "raise the limit with \"meshctl swarm update --max-tasks\" if the managers have enough memory"
	if j := spec.Mode.ReplicatedJob; j != nil && j.MaxConcurrent != nil && *j.MaxConcurrent > uint64(max(limit, before)) {
		return false, fault.Invalid("service %s: MaxConcurrent is %d, but all services of this swarm together may have at most %d tasks; %s",
			spec.Name, *j.MaxConcurrent, limit, advice)
	}
	if requested <= before || requested+others <= limit {
		return store.Ample(requested-before, limit-others-before), nil
	}
	return false, fault.Invalid(
		"service %s requests %d tasks, but all services of this swarm together may have at most %d, and the others request %d; %s",
		spec.Name, requestedTasks(spec.Mode, requested), limit, others, advice)
}

// tasksOf returns how many tasks a service requests. It may be nil.
func tasksOf(s *store.Service, nodes int) int {
	if s == nil {
		return 0
	}
	return services.Tasks(s.Spec.Mode, nodes)
}

// publishUsage is what the published ports and the DNS names of a service use on nodes and managers.
type publishUsage struct {
	// ports is the number of ports in mode ingress. tasks is the number of tasks behind them, counted for each port.
	ports, tasks int
	// host is the number of ports in mode host, counted for each task.
	host int
	// names is the number of DNS names that the service has because of its aliases and ports.
	names int
	// text is the size of labels, aliases and names of ports in bytes, counted for each network.
	text int
}

func publishUsageOf(spec *swarm.ServiceSpec, nodes int) (p publishUsage) {
	tasks, named, all := services.Tasks(spec.Mode, nodes), 0, 0
	p.text = sizeOfMap(spec.Labels)
	for key := range spec.Labels {
		if strings.HasPrefix(key, label.Port) {
			named++
		}
	}
	if spec.EndpointSpec != nil {
		host := len(protocol.HostPorts(spec.EndpointSpec))
		all = len(spec.EndpointSpec.Ports)
		for _, port := range spec.EndpointSpec.Ports {
			p.text += len(port.Name)
		}
		p.ports = all - host
		p.tasks, p.host = p.ports*tasks, host*tasks
	}
	p.text *= 1 + len(spec.TaskTemplate.Networks) // including the ingress network
	for _, n := range spec.TaskTemplate.Networks {
		const perPort = 2 // by its number and by its name
		for _, alias := range n.Aliases {
			p.text += len(alias)
		}
		p.names += len(n.Aliases)*tasks + (1+len(n.Aliases))*(all+named)*perPort + named*tasks
	}
	return p
}

// checkPublished returns an error if the published ports or the DNS names of all services would exceed the limits. A
// service that is already above a limit can still be changed if it does not need more than before.
func checkPublished(v *store.View, spec *swarm.ServiceSpec, selfID string) error {
	nodes := v.NodeCount()
	requested := publishUsageOf(spec, nodes)
	if stored := v.Service(selfID); requested == (publishUsage{}) || stored != nil && requested == publishUsageOf(&stored.Spec, nodes) {
		return nil
	}
	return v.CheckQuota(func(v *store.View) (bool, error) { return sumPublished(v, spec.Name, selfID, requested) })
}

func sumPublished(v *store.View, name, selfID string, requested publishUsage) (ample bool, err error) {
	var before, others publishUsage
	names := limits.Names(v.Cluster())
	for o, p := range usages.of(v.Services(), v.NodeCount()) {
		if o.ID == selfID {
			before = p
			continue
		}
		others.ports += p.ports
		if p.tasks <= limits.PublishedTasks { // ignore larger services of earlier versions, as in checkTasks
			others.tasks += p.tasks
		}
		if p.host <= limits.HostPorts {
			others.host += p.host
		}
		if p.names <= names {
			others.names += p.names
		}
		others.text += p.text
	}
	ample = true
	for _, c := range []struct {
		requested, before, others, limit int
		text                             string
	}{
		{requested.ports, before.ports, others.ports, limits.PublishedPorts, "publishes %d ports"},
		{requested.tasks, before.tasks, others.tasks, limits.PublishedTasks, "publishes ports for %d tasks, counted for each port"},
		{requested.host, before.host, others.host, limits.HostPorts, "publishes %d ports in mode host, counted for each task"},
		{requested.names, before.names, others.names, names, "has %d DNS names because of its aliases and ports, counted for each task and each network"},
		{requested.text, before.text, others.text, limits.ServiceText, "has labels, aliases and port names of %d bytes, counted for each network"},
	} {
		if c.requested > c.before && c.requested+c.others > c.limit {
			return false, fault.Invalid("service %s "+c.text+"; all services of this swarm together may have at most %d, and the others have %d",
				name, c.requested, c.limit, c.others)
		}
		ample = ample && store.Ample(c.requested-c.before, c.limit-c.others-c.before)
	}
	return ample, nil
}

// requestedTasks returns the number of tasks in the spec. It may be larger than counted, because services.Tasks
// limits its result.
func requestedTasks(m swarm.ServiceMode, counted int) uint64 {
	switch {
	case m.Replicated != nil && m.Replicated.Replicas != nil:
		return *m.Replicated.Replicas
	case m.ReplicatedJob != nil && m.ReplicatedJob.TotalCompletions != nil:
		return *m.ReplicatedJob.TotalCompletions
	}
	return uint64(counted)
}

// checkFiles returns an error if a task's secrets and configs would need too much memory of a node. Each reference is
// a separate file, even if several refer to the same secret. A service that is already above the limit can still be
// changed if its files do not get larger.
func checkFiles(v *store.View, spec *swarm.ServiceSpec, selfID string) error {
	size := sizeOfFiles(v, spec)
	if size <= limits.TaskFiles {
		return nil
	}
	for _, before := range specsOf(v.Service(selfID)) {
		if size <= sizeOfFiles(v, before) {
			return nil
		}
	}
	return fault.Invalid("the secrets and configs of service %s have %d bytes in each task, the limit is %d; use a volume for large files",
		spec.Name, size, limits.TaskFiles)
}

func sizeOfFiles(v *store.View, spec *swarm.ServiceSpec) int {
	size := 0
	for _, ref := range filesOf(spec) {
		_, data, _ := ref.find(v)
		size += len(data)
	}
	return size
}
