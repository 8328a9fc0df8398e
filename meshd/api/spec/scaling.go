package spec

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// AdmitScaling checks a service that follows its load. Its networks and its labels for Traefik must be resolved. old is nil for a new
// service.
func AdmitScaling(v *store.View, s *swarm.ServiceSpec, old *store.Service) error {
	rule, err := elastic.ScaleOf(s)
	switch {
	case err != nil:
		return invalidScaling("%v", err)
	case rule.Max == 0:
		return nil
	case s.Mode.Replicated == nil, order.Once(s):
		return invalidScaling("label %s is for replicated services that keep running, not for jobs or global services", label.Scale)
	case rule.Metric == elastic.Requests && !elastic.Proxied(s.Labels):
		return invalidScaling("label %s: only the HTTP proxy counts requests: add %s or %s, or scale by connections or cpu",
			label.ScaleTarget, label.HTTPHost, label.Protocol)
	case rule.Metric == elastic.Connections && !countsConnections(v, s):
		return invalidScaling("label %s: connections are counted at virtual IPs and at TCP ports in mode ingress, "+
			"and the service has neither: scale by requests or cpu", label.ScaleTarget)
	}
	if err := checkScaledData(s, rule); err != nil {
		return err
	}
	if old != nil {
		if before, _ := elastic.ScaleOf(&old.Spec); before.Metric == rule.Metric {
			return nil // a node that has joined since must not block deploys
		}
	}
	return requireMetric(v, rule.Metric)
}

func countsConnections(v *store.View, s *swarm.ServiceSpec) bool {
	e := cmp.Or(s.EndpointSpec, &swarm.EndpointSpec{})
	overlay := slices.ContainsFunc(s.TaskTemplate.Networks, func(n swarm.NetworkAttachmentConfig) bool {
		return v.Network(n.Target) != nil && !v.Network(n.Target).NodeLocal()
	})
	return overlay && e.Mode != swarm.ResolutionModeDNSRR || slices.ContainsFunc(e.Ports, func(p swarm.PortConfig) bool {
		return p.PublishMode != swarm.PortConfigPublishModeHost && cmp.Or(p.Protocol, "tcp") == "tcp"
	})
}

func requireMetric(v *store.View, metric elastic.Metric) error {
	if metric != elastic.Connections {
		return nil
	}
	for _, n := range v.Nodes() {
		if !n.Supports(capability.EBPF) {
			return invalidScaling("label %s: node %s cannot count connections without eBPF: scale by requests or cpu",
				label.ScaleTarget, n.Hostname())
		}
	}
	return nil
}

// checkScaledData refuses a range that would give the data of a single replica a second writer, or take its owner away.
func checkScaledData(s *swarm.ServiceSpec, rule elastic.Scale) error {
	if rule.Max <= 1 {
		return nil
	}
	one := *s
	one.Mode = swarm.ServiceMode{Replicated: &swarm.ReplicatedService{}}
	common := func(all []mount.Mount) []mount.Mount { return slices.DeleteFunc(all, volumes.PerSlot) }
	if owned := common(volumes.Owned(one.Mode, &s.TaskTemplate)); len(owned) > 0 && (rule.Min == 1 || s.Labels[label.Volume] != volumes.Shared) {
		return invalidScaling("label %s: volume %s belongs to a single replica, so the service cannot have more: "+
			"remove the label, mount the volume read-only, or put {{.Task.Slot}} into its name", label.Scale, owned[0].Source)
	}
	if written := common(volumes.Exclusive(&one)); len(written) > 0 {
		return invalidScaling("label %s: several replicas would write to %s: mount it read-only, or if that is safe, add the label %s=%s",
			label.Scale, written[0].Source, label.Volume, volumes.Shared)
	}
	return nil
}

func invalidScaling(format string, args ...any) error {
	return errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf(format, args...))
}
