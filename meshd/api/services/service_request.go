package services

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/doctor/arrival"
	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/orchestrator/absence"
	"github.com/meshd/meshd/orchestrator/deploy"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/orchestrator/volumes/renames"
	"github.com/meshd/meshd/orchestrator/volumes/schedule"
	"github.com/meshd/meshd/overlay/attach/netopt"
	"github.com/meshd/meshd/overlay/policy"
)

// admit returns the checks for a change of a service. A draft is also judged as a whole.
func admit(c member.Control) deploy.Admit {
	if c.Store().IsDraft() {
		return spec.Admit
	}
	return spec.AdmitAlone
}

// warnings returns a warning for each setting that meshd does not apply as requested.
func (h *Handlers) warnings(ctx context.Context, c member.Control, s *swarm.ServiceSpec) (out []string) {
	current := s // s is not stored by a rollback
	var newPorts []policy.Ports
	c.Store().View(func(v *store.View) {
		out = spec.HTTPWarnings(v, s)
		for _, a := range s.TaskTemplate.Networks {
			if n, err := lookup.Network(v, a.Target); err == nil && !n.NodeLocal() {
				out = append(out, spec.EndpointWarnings(network.EndpointSettings{DriverOpts: a.DriverOpts})...)
			}
		}
		if stored := v.ServiceByName(s.Name); stored != nil {
			current, s = &stored.Spec, volumes.SpecWithKept(stored, s)
			newPorts = addedPorts(stored)
			out = append(out, spec.ServiceWarnings(v, &stored.Spec)...)
			out = append(out, spec.ZoneWarnings(v, &stored.Spec)...)
			out = append(out, elastic.IdleWarnings(v, &stored.Spec)...)
			out = append(out, netpolicy.Spec(&stored.Spec).Warnings(v)...)
			if !c.Store().IsDraft() { // a draft is judged as a whole
				out = append(out, renames.Warnings(v, stored, stored.PreviousSpec, stored.UpdatedAt)...)
			}
			out = append(out, absence.Warnings(v, stored)...)
			out = append(out, order.Warnings(v, stored)...)
			out = append(out, schedule.Warnings(v, stored)...)
			out = append(out, volumes.Warnings(v, stored, services.Tasks(s.Mode, 0))...)
		}
	})
	out = append(out, h.firewalls.Warnings(ctx, c, s.Name, newPorts)...)
	for _, f := range arrival.Addresses(ctx, c, current) {
		out = append(out, f.Says+": "+f.Advice)
	}
	if u, reason := s.UpdateConfig, services.Exclusive(s); u != nil && u.Order == swarm.UpdateOrderStartFirst && reason != "" {
		if slices.ContainsFunc(volumes.Exclusive(s), volumes.LocalDriver) {
			reason += "; if two tasks may write to it, add the label " + label.Volume + "=" + volumes.Shared
		}
		out = append(out, "update order start-first is ignored: updates of this service stop the old task first, because "+reason)
	}
	return out
}

// addedPorts returns the published ports of a service if its last change has concerned them.
func addedPorts(s *store.Service) []policy.Ports {
	asked := func(spec *swarm.ServiceSpec) []policy.Ports {
		return plan.OutsidePorts(spec.Labels, cmp.Or(spec.EndpointSpec, &swarm.EndpointSpec{}).Ports)
	}
	if s.PreviousSpec != nil && slices.Equal(asked(s.PreviousSpec), asked(&s.Spec)) {
		return nil
	}
	ports := slices.Clone(cmp.Or(s.Spec.EndpointSpec, &swarm.EndpointSpec{}).Ports)
	for i, p := range ports {
		if p.PublishedPort != 0 {
			continue
		}
		chosen := func(o swarm.PortConfig) bool { return o.TargetPort == p.TargetPort && o.Protocol == p.Protocol }
		if j := slices.IndexFunc(s.Endpoint.Ports, chosen); j >= 0 {
			ports[i] = s.Endpoint.Ports[j]
		}
	}
	return plan.OutsidePorts(s.Spec.Labels, ports)
}

// serviceBody decodes a service's spec. Old clients send the networks outside of the task template.
func serviceBody(w http.ResponseWriter, r *http.Request) (swarm.ServiceSpec, error) {
	var body struct {
		swarm.ServiceSpec
		Networks []swarm.NetworkAttachmentConfig
	}
	if err := wire.DecodeBody(w, r, &body); err != nil {
		return swarm.ServiceSpec{}, err
	}
	spec := body.ServiceSpec
	if len(spec.TaskTemplate.Networks) == 0 {
		spec.TaskTemplate.Networks = body.Networks
	}
	if e := spec.EndpointSpec; e != nil { // Docker accepts upper case here, such as "TCP" and "Host"
		for i, p := range e.Ports {
			e.Ports[i].Protocol = network.IPProtocol(strings.ToLower(string(p.Protocol)))
			e.Ports[i].PublishMode = swarm.PortConfigPublishMode(strings.ToLower(string(p.PublishMode)))
		}
	}
	return spec, nil
}

// checkLocalNetworks returns an error if a service uses a network that exists only on this node. The engine
// has its own IDs for the predefined networks and for those of the swarm; checkLocalNetworks replaces them
// by the names and IDs that the swarm uses.
func (h *Handlers) checkLocalNetworks(ctx context.Context, c member.Control, want *swarm.ServiceSpec) error {
	for i, a := range want.TaskTemplate.Networks {
		if spec.Predefined[a.Target] || access.UserOf(ctx).Restricted() {
			continue
		}
		var n *store.Network
		c.Store().View(func(v *store.View) { n, _ = lookup.Network(v, a.Target) }) // spec.Admit reports the errors
		if n != nil && (n.ID == a.Target || n.Spec.Name == a.Target) {
			continue
		}
		local, err := h.Engine.Network(ctx, a.Target)
		switch {
		case err != nil, n != nil && local.Name != a.Target: // only a name wins over the beginning of an ID
		case spec.Predefined[local.Name]:
			want.TaskTemplate.Networks[i].Target = local.Name
		case local.Labels[netopt.Network] != "":
			want.TaskTemplate.Networks[i].Target = local.Labels[netopt.Network]
		default:
			return fault.New(http.StatusForbidden, "The network %s cannot be used with services. Only networks scoped to the swarm can be used, such as those created with the overlay driver.", local.Name)
		}
	}
	return nil
}
