package spec

import (
	"cmp"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/orchestrator/fence"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/cron"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/leader/allocator"
	"github.com/meshd/meshd/orchestrator/leader/reaper"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/volumes/schedule"
)

// validateLabels checks the mesh.* labels of a service, by their declarations and with the parsers that these name. Admit checks those
// that depend on the cluster.
func validateLabels(s *swarm.ServiceSpec) error {
	var ports []swarm.PortConfig
	if s.EndpointSpec != nil {
		ports = s.EndpointSpec.Ports
	}
	if err := cmp.Or(label.OnService.Check(s.Labels), plan.CheckBalance(s.Labels), allocator.CheckLabels(s), fence.Check(s),
		schedule.Check(s), order.Check(s), validateReload(s), validateSchedule(s), validateProtocols(s), errorOf(placement.Rebalances(s)),
		errorOf(reaper.KeepsFor(s)), plan.CheckPublish(s.Labels, ports)); err != nil {
		return fault.Invalid("%v", err)
	}
	return nil
}

func validateSchedule(s *swarm.ServiceSpec) error {
	if _, err := cron.Of(s.Labels); err != nil {
		return fault.Invalid("%v", err)
	}
	for _, l := range []string{label.Schedule, label.Timeout} {
		if s.Labels[l] != "" && !IsJob(s.Mode) {
			return fault.Invalid("label %s is for jobs: use mode replicated-job or global-job", l)
		}
	}
	return nil
}

func validateProtocols(s *swarm.ServiceSpec) error {
	if s.Labels[label.Protocol] != "" && s.EndpointSpec != nil && s.EndpointSpec.Mode == swarm.ResolutionModeDNSRR {
		return fault.Invalid("label %s needs a virtual IP, but with endpoint mode dnsrr callers connect to tasks directly: use endpoint mode vip", label.Protocol)
	}
	return nil
}

func errorOf[T any](_ T, err error) error { return err }
