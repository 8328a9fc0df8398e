package spec

import (
	"slices"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/access/owner"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/plan/exposure"
	"github.com/meshd/meshd/orchestrator/label/egress"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/label/primary"
	"github.com/meshd/meshd/orchestrator/leader/allocator"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// Admit is the deploy.Admit for specs that ValidateService or ValidateUpdate has accepted.
func Admit(v *store.View, spec *swarm.ServiceSpec, old *store.Service) error {
	if err := owner.CheckCollision(v, spec, old); err != nil {
		return err
	}
	if err := requireKnownLabels(v, spec, old); err != nil {
		return err
	}
	if old == nil {
		err := v.CheckQuota(func(v *store.View) (bool, error) {
			return store.Ample(1, limits.Services-v.ServiceCount()), CheckObjectCount("service", v.ServiceCount(), limits.Services)
		})
		if err != nil {
			return err
		}
		return resolve(v, spec, "")
	}
	if err := CheckNewViolations(spec, old); err != nil {
		return err
	}
	return resolve(v, spec, old.ID)
}

// resolve replaces the names of networks in a spec by their IDs, and checks the spec against the other objects of
// the swarm. It copies slices before it changes them, so that a transaction can call it again with the same spec.
func resolve(v *store.View, spec *swarm.ServiceSpec, selfID string) error {
	if err := volumes.CheckServiceLabel(spec.Labels); err != nil {
		return err
	}
	nets := make([]swarm.NetworkAttachmentConfig, 0, len(spec.TaskTemplate.Networks))
	seen := map[string]bool{}
	lost := ""
	for _, n := range spec.TaskTemplate.Networks {
		known := Predefined[n.Target] || attached(v, selfID, n.Target)
		if known && store.IsID(n.Target) && v.Network(n.Target) == nil {
			lost = n.Target // it is dropped, since the docker client can only remove a network that exists
			continue
		}
		if !known {
			found, err := lookup.Network(v, n.Target)
			if err != nil {
				return err
			}
			if found.Spec.Ingress {
				return fault.Invalid("Service cannot be explicitly attached to the ingress network %q", found.Spec.Name)
			}
			n.Target = found.ID
		}
		if seen[n.Target] {
			continue
		}
		seen[n.Target] = true
		nets = append(nets, n)
	}
	if lost != "" && len(nets) == 0 { // without any network, its tasks would no longer be isolated
		return fault.Invalid("network %s of service %s was removed: attach another one with --network-add", lost, spec.Name)
	}
	spec.TaskTemplate.Networks = nil
	if len(nets) > 0 {
		spec.TaskTemplate.Networks = nets
	}
	if err := checkReferences(v, spec, v.Service(selfID)); err != nil {
		return err
	}
	if err := checkEngineNetwork(v, spec); err != nil {
		return err
	}
	if err := exposure.CheckRestrictedPorts(v, spec, v.Service(selfID)); err != nil {
		return err
	}
	if err := primary.Admit(v, spec); err != nil {
		return err
	}
	if err := elastic.AdmitIdle(v, spec, v.Service(selfID)); err != nil {
		return err
	}
	if err := egress.Admit(v, spec, v.Service(selfID)); err != nil {
		return err
	}
	if err := netpolicy.AdmitService(v, spec, v.Service(selfID)); err != nil {
		return err
	}
	if err := checkTasks(v, spec, selfID); err != nil {
		return err
	}
	if err := checkPublished(v, spec, selfID); err != nil {
		return err
	}
	if err := checkFiles(v, spec, selfID); err != nil {
		return err
	}
	if err := checkRanges(v, spec, v.Service(selfID)); err != nil {
		return err
	}
	if err := allocator.CheckVIPs(v, selfID, spec); err != nil {
		return fault.Invalid("%v", err)
	}
	if err := resolveHTTP(v, spec, selfID); err != nil {
		return err
	}
	if err := exposure.CheckBypasses(v, spec, v.Service(selfID)); err != nil {
		return err
	}
	if err := volumes.CheckOptions(v, spec, v.Service(selfID), services.Tasks(spec.Mode, 0)); err != nil {
		return err
	}
	if err := AdmitScaling(v, spec, v.Service(selfID)); err != nil {
		return err
	}
	return checkPorts(v, spec, selfID)
}

// attached reports whether a stored service has a network, which its user may not see.
func attached(v *store.View, serviceID, networkID string) bool {
	s := v.Service(serviceID)
	return s != nil &&
		slices.ContainsFunc(s.Spec.TaskTemplate.Networks, func(a swarm.NetworkAttachmentConfig) bool { return a.Target == networkID })
}

// checkEngineNetwork returns an error if a service on network host or none also uses other networks or the routing mesh.
func checkEngineNetwork(v *store.View, spec *swarm.ServiceSpec) error {
	i := slices.IndexFunc(spec.TaskTemplate.Networks, func(n swarm.NetworkAttachmentConfig) bool {
		return n.Target == network.NetworkHost || n.Target == network.NetworkNone
	})
	if i < 0 {
		return checkLocalPorts(v, spec)
	}
	name := spec.TaskTemplate.Networks[i].Target
	if len(spec.TaskTemplate.Networks) > 1 {
		return fault.Invalid("network %s cannot be used together with another network", name)
	}
	if spec.EndpointSpec == nil {
		return nil
	}
	for _, p := range spec.EndpointSpec.Ports {
		switch {
		case name == network.NetworkNone:
			return fault.Invalid("port %d cannot be published: network none has no connection to the outside", p.TargetPort)
		case p.PublishMode != swarm.PortConfigPublishModeHost:
			return fault.Invalid("port %d cannot be published in mode ingress on network %s; use mode host", p.TargetPort, name)
		case name == network.NetworkHost && p.PublishedPort != 0 && p.PublishedPort != p.TargetPort:
			return fault.Invalid("port %d cannot be published as %d: on network host, both port numbers must be the same", p.TargetPort, p.PublishedPort)
		}
	}
	return nil
}
