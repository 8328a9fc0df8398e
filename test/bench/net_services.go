package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/lab/slowness"
)

// instance is a service with one task.
type instance struct {
	addr, addr6, vip string
	pid              int
	netns            string // the file of its network namespace, if it is needed
}

// replicas returns the spec of a service with n tasks on the current network.
func (b *netBench) replicas(name string, n int, args ...string) swarm.ServiceSpec {
	count := uint64(n)
	return swarm.ServiceSpec{
		Annotations: swarm.Annotations{Name: name},
		TaskTemplate: swarm.TaskSpec{
			ContainerSpec: &swarm.ContainerSpec{Image: benchImage, Args: args},
			Networks:      []swarm.NetworkAttachmentConfig{{Target: b.network}},
		},
		Mode: swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: &count}},
	}
}

func (b *netBench) service(ctx context.Context, name, node string, args ...string) (instance, error) {
	return b.start(ctx, b.replicas(name, 1, args...), node)
}

// start creates a service with one task on the given node and waits until it runs.
func (b *netBench) start(ctx context.Context, spec swarm.ServiceSpec, node string) (instance, error) {
	name := spec.Name
	spec.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.hostname==" + node}}
	created, err := b.api.ServiceCreate(ctx, client.ServiceCreateOptions{Spec: spec})
	if err != nil {
		return instance{}, fmt.Errorf("service %s: %w", name, err)
	}
	var out instance
	var seen swarm.TaskStatus
	limited, cancel := context.WithTimeout(ctx, slowness.Stretch(limit))
	defer cancel()
	err = untilEvery(limited, relaxed, func() (bool, error) {
		r, err := b.api.TaskList(limited, client.TaskListOptions{Filters: make(client.Filters).Add("service", created.ID)})
		i := slices.IndexFunc(r.Items, func(t swarm.Task) bool { return t.DesiredState == swarm.TaskStateRunning }) // skips earlier tasks that failed
		if err != nil || i < 0 {
			return false, err
		}
		task := r.Items[i]
		if seen = task.Status; seen.State != swarm.TaskStateRunning {
			return false, nil
		}
		for _, a := range task.NetworksAttachments {
			if a.Network.ID == b.network {
				out.addr, out.addr6 = a.Addresses[0].Addr().String(), a.Addresses[len(a.Addresses)-1].Addr().String()
			}
		}
		out.pid, err = b.pid(limited, node, seen.ContainerStatus.ContainerID)
		return true, err
	})
	if err != nil {
		return out, fmt.Errorf("service %s: %w; the state of its task is %s: %s", name, err, seen.State, cmp.Or(seen.Err, seen.Message))
	}
	r, err := b.api.ServiceInspect(ctx, created.ID, client.ServiceInspectOptions{})
	for _, v := range r.Service.Endpoint.VirtualIPs {
		if v.NetworkID == b.network && v.Addr.Addr().Is4() {
			out.vip = v.Addr.Addr().String()
		}
	}
	return out, err
}

func (b *netBench) pid(ctx context.Context, node, container string) (int, error) {
	engine, err := b.lab.EngineClient(node)
	if err != nil {
		return 0, err
	}
	defer engine.Close()
	c, err := engine.ContainerInspect(ctx, container, client.ContainerInspectOptions{})
	if err != nil {
		return 0, err
	}
	return c.Container.State.Pid, nil
}
