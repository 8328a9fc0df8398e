package view

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/deploy"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/label/primary"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// Task returns a task in Docker's format.
//
// In meshd, every task is on the ingress network, which has its default route, and has an IPv4 and an
// IPv6 address there. In Docker, only tasks with published ports are on it, with one address. Task
// returns addresses as Docker does, because programs such as Prometheus use each of them as a target.
func Task(v *store.View, t *store.Task) swarm.Task {
	out := v.JoinTask(t)
	out.Spec = deploy.AsSent(out.Spec)
	out.Labels, out.DesiredState = wire.OrEmpty(primary.Labels(v.Service(t.ServiceID), t)), tasklife.Desired(t)
	if tasklife.Sleeps(v.Service(t.ServiceID), t) {
		out.Status.Message = report.Sleeping
	}
	out.Status.Err = cmp.Or(remark(t), out.Status.Err)
	for i, a := range out.NetworksAttachments {
		if d := a.Network.Spec.DriverConfiguration; d != nil && len(d.Options) > 0 {
			out.NetworksAttachments[i].Network.DriverState.Options = merged(a.Network.DriverState.Options, d.Options)
		}
	}
	for _, c := range out.Spec.Networks {
		if n := v.Network(c.Target); n != nil && n.NodeLocal() { // without addresses, as in Docker: only the node knows them
			out.NetworksAttachments = append(out.NetworksAttachments, swarm.NetworkAttachment{Network: n.Network})
		}
	}
	if !hasIngressPorts(v, t) {
		out.NetworksAttachments = slices.DeleteFunc(out.NetworksAttachments, func(a swarm.NetworkAttachment) bool { return a.Network.Spec.Ingress })
		return out
	}
	for i, a := range out.NetworksAttachments {
		if a.Network.Spec.Ingress && slices.ContainsFunc(a.Addresses, isIPv4) {
			out.NetworksAttachments[i].Addresses = slices.DeleteFunc(slices.Clone(a.Addresses), func(p netip.Prefix) bool { return !isIPv4(p) })
		}
	}
	return out
}

// remark returns what is unusual about the end of a task of a service that sleeps or scales, or "".
func remark(t *store.Task) string {
	const killed = 128 + 9
	switch c := t.Status.ContainerStatus; {
	case services.FellAsleep(t) && c != nil && c.ExitCode == killed:
		return "killed when it fell asleep: it did not exit within its stop grace period. Make it handle SIGTERM, or run it with --init"
	case t.Labels[label.Scale] != "" && t.Status.State == swarm.TaskStateRunning:
		return fmt.Sprintf(reasons.SurplusText+"it stops when its clients have finished, or after %g minutes", elastic.ShrinkWait.Minutes())
	}
	return ""
}

func isIPv4(p netip.Prefix) bool { return p.Addr().Is4() }

// hasIngressPorts reports whether the service of t publishes ports on all nodes.
func hasIngressPorts(v *store.View, t *store.Task) bool {
	s := v.Service(t.ServiceID)
	return s != nil && slices.ContainsFunc(s.Endpoint.Ports, func(p swarm.PortConfig) bool { return p.PublishMode != swarm.PortConfigPublishModeHost })
}
