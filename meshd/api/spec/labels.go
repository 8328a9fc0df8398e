package spec

import (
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
	"github.com/meshd/meshd/orchestrator/volumes/backups/schedule"
)

// validateLabels checks the mesh.* labels of a service, each with the parser of the package that reads it. Those for HTTP are in http.go.
func validateLabels(s *swarm.ServiceSpec) error {
	if err := plan.CheckBalance(s.Labels); err != nil {
		return fault.Invalid("%v", err)
	}
	if err := allocator.CheckLabels(s); err != nil {
		return fault.Invalid("%v", err)
	}
	if err := fence.Check(s); err != nil {
		return fault.Invalid("%v", err)
	}
	if err := schedule.Check(s); err != nil {
		return fault.Invalid("%v", err)
	}
	if err := order.Check(s); err != nil {
		return fault.Invalid("%v", err)
	}
	if err := validateReload(s); err != nil {
		return err
	}
	if err := validateSchedule(s); err != nil {
		return err
	}
	if _, err := placement.Rebalances(s); err != nil {
		return fault.Invalid("%v", err)
	}
	if _, err := reaper.KeepsFor(s); err != nil {
		return fault.Invalid("%v", err)
	}
	if err := validateAddresses(s); err != nil {
		return err
	}
	for _, l := range []string{label.Privileged, label.Devices} {
		if _, found := s.Labels[l]; found {
			return fault.Invalid("label %s is for containers: use --container-label", l)
		}
	}
	return nil
}

func validateSchedule(s *swarm.ServiceSpec) error {
	times, err := cron.Of(s.Labels)
	if err != nil {
		return fault.Invalid("%v", err)
	}
	if times != nil && !IsJob(s.Mode) {
		return fault.Invalid("label %s is for jobs: use mode replicated-job or global-job", label.Schedule)
	}
	return nil
}

func validateAddresses(s *swarm.ServiceSpec) error {
	var ports []swarm.PortConfig
	if s.EndpointSpec != nil {
		ports = s.EndpointSpec.Ports
	}
	if err := plan.CheckPublish(s.Labels, ports); err != nil {
		return fault.Invalid("%v", err)
	}
	return nil
}
