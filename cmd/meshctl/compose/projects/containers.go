package projects

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/orchestrator/label/publish"
)

// Containers returns a service, and the tasks that have the containers of its replicas, in the order of their slots. If some run, it
// returns only these. index selects one replica unless it is zero.
func (s Stack) Containers(ctx context.Context, name string, index int) (swarm.Service, []swarm.Task, error) {
	services, err := s.Services(ctx, name)
	if err != nil {
		return swarm.Service{}, nil, err
	}
	tasks, err := s.replicas(ctx)
	found := slices.DeleteFunc(tasks[services[0].ID], func(t swarm.Task) bool {
		return t.Status.ContainerStatus == nil || t.Status.ContainerStatus.ContainerID == "" || index != 0 && t.Slot != index
	})
	slices.SortFunc(found, func(a, b swarm.Task) int { return cmp.Or(a.Slot-b.Slot, b.CreatedAt.Compare(a.CreatedAt)) })
	if slices.ContainsFunc(found, meshapi.HasProcess) {
		found = slices.DeleteFunc(found, func(t swarm.Task) bool { return !meshapi.HasProcess(t) })
	}
	if err == nil && len(found) == 0 {
		err = fmt.Errorf("no container found for service %q", name)
	}
	return services[0], slices.CompactFunc(found, func(a, b swarm.Task) bool { return replica(a) == replica(b) }), err
}

// Port prints the address and the port at which a port of a service, such as 80/tcp, is published.
func (s Stack) Port(ctx context.Context, name, port string, index int) error {
	service, tasks, err := s.Containers(ctx, name, index)
	if err != nil {
		return err
	}
	if !meshapi.HasProcess(tasks[0]) {
		return fmt.Errorf("service %q is not running", name)
	}
	for _, p := range slices.Concat(tasks[0].Status.PortStatus.Ports, service.Endpoint.Ports) {
		if fmt.Sprintf("%d/%s", p.TargetPort, p.Protocol) != port || p.PublishedPort == 0 {
			continue
		}
		for _, place := range append(publish.Places(service.Spec.Labels, p.PublishedPort), "0.0.0.0") {
			if at, err := netip.ParseAddrPort(fmt.Sprint(place, ":", p.PublishedPort)); err == nil { // a place may be an interface or a range
				fmt.Fprintln(s.CLI.Out(), at)
				return nil
			}
		}
	}
	return fmt.Errorf("no port %s for service %s", port, name)
}
