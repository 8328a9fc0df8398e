package elastic

import (
	"fmt"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// AdmitIdle checks the labels by which a service sleeps. old is nil for a new service. What it already has never blocks an update or a
// rollback, because earlier releases have stored the labels unchecked.
func AdmitIdle(v *store.View, s *swarm.ServiceSpec, old *store.Service) error {
	if s.Labels[label.Idle] == "" {
		return nil
	}
	why := refusal(v, s)
	known := func(before *swarm.ServiceSpec) bool {
		return before != nil && before.Labels[label.Idle] != "" && refusal(v, before) == why
	}
	if old != nil && (known(&old.Spec) || known(old.PreviousSpec)) {
		return nil
	}
	if why != "" {
		return errdefs.ErrInvalidArgument.WithMessage(why)
	}
	if n := CannotWake(v); n != nil {
		return errdefs.ErrInvalidArgument.WithMessage("label " + label.Idle + " cannot be used: " + cannotHold(n))
	}
	return nil
}

func cannotHold(n *store.Node) string {
	return "node " + n.Hostname() + " cannot hold connections while a service wakes; it needs the eBPF data path"
}

// refusal returns what is wrong with a spec that has label.Idle, or "".
func refusal(v *store.View, s *swarm.ServiceSpec) string {
	if _, err := IdleOf(s.Labels); err != nil {
		return err.Error()
	}
	if why := Sleepless(v, s); why != "" {
		return "label " + label.Idle + ": the service cannot sleep: " + why
	}
	return ""
}

// Sleepless returns why a service cannot sleep, or "" if it can.
func Sleepless(v *store.View, s *swarm.ServiceSpec) string {
	local := func(a swarm.NetworkAttachmentConfig) bool {
		n := v.Network(a.Target)
		return n == nil || n.NodeLocal()
	}
	if slices.ContainsFunc(s.TaskTemplate.Networks, local) {
		return "only connections on overlay networks can wake it, and it has another network"
	}
	return sleepless(s)
}

// IdleWarnings returns what a user may not expect of the labels of a stored service.
func IdleWarnings(v *store.View, s *swarm.ServiceSpec) (out []string) {
	if s.Labels[label.Idle] == "" {
		if s.Labels[label.IdleWait] != "" {
			out = append(out, "label "+label.IdleWait+" has no effect without "+label.Idle)
		}
		return out
	}
	if why := refusal(v, s); why != "" {
		return []string{why}
	}
	if n := CannotWake(v); n != nil {
		out = append(out, "the service stays awake: "+cannotHold(n))
	}
	if s.EndpointSpec != nil {
		if i := slices.IndexFunc(s.EndpointSpec.Ports, func(p swarm.PortConfig) bool { return !wakes(p) }); i >= 0 {
			p := s.EndpointSpec.Ports[i]
			out = append(out, fmt.Sprintf("label %s: only TCP wakes a service, so packets to port %d/%s are lost while it sleeps", label.Idle, p.TargetPort, p.Protocol))
		}
	}
	return out
}
