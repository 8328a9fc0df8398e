package runner

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/agent/runner/helper"
	"github.com/meshd/meshd/orchestrator/agent/runner/netns"
	"github.com/meshd/meshd/orchestrator/images/transfer"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// NoteSleeper implements agent.Runner.
func (r *Runner) NoteSleeper(task string, s *agent.Sleeper) {
	if s != nil {
		r.sleepers.Store(task, s)
	} else if _, was := r.sleepers.LoadAndDelete(task); was {
		r.keeper.ReleaseSoon(task)
		r.reviewed.Delete(task)
	}
}

// sleeper returns the task of a container whose service may sleep, or nil.
func (r *Runner) sleeper(id string) *agent.Sleeper {
	found, _ := r.sleepers.Load(r.taskOf(id))
	s, _ := found.(*agent.Sleeper)
	return s
}

// Rest implements agent.Runner.
func (r *Runner) Rest(ctx context.Context, id string) error {
	w := r.hub.watch(id, false)
	defer r.hub.forget(id)
	for {
		res, err := r.engine.API().ContainerInspect(ctx, id, client.ContainerInspectOptions{})
		if err == nil {
			r.keeper.Keep(r.taskOf(id), r.needsOf(ctx, res.Container))
		}
		if errdefs.IsNotFound(err) || slices.ContainsFunc(res.Container.Mounts, r.lostFile) {
			r.networks.ForgetNetworks()
			return nil
		}
		select { // an engine that was unavailable wakes all watches
		case <-ctx.Done():
			return ctx.Err()
		case <-w.wake:
		}
	}
}

// replaceHelpers removes the helpers of an earlier process, after new ones protect the sleeping tasks. That needs no manager.
func (r *Runtime) replaceHelpers(ctx context.Context) error {
	resting, err := r.engine.TaskContainers(ctx, engine.TaskFilter().Add("label", label.Idle).Add("status", string(container.StateCreated)))
	if err != nil {
		return err
	}
	for _, c := range resting {
		if res, err := r.engine.API().ContainerInspect(ctx, c.ID, client.ContainerInspectOptions{}); err == nil { // or it is gone
			r.keeper.Keep(c.Labels[engine.LabelTaskID], r.needsOf(ctx, res.Container))
		}
	}
	r.keeper.Flush()
	return r.Helpers.RemoveStale(ctx, "")
}

// lostFile reports whether a mount is a secret or a config that a reboot has removed.
func (r *Runner) lostFile(m container.MountPoint) bool {
	if !strings.HasPrefix(m.Source, r.files.MemoryDir+"/") {
		return false
	}
	_, err := os.Stat(m.Source)
	return os.IsNotExist(err)
}

func (r *Runner) needsOf(ctx context.Context, c container.InspectResponse) (n helper.Needs) {
	for _, m := range c.Mounts {
		if m.Driver == "local" && !volumes.Anonymous(m.Name) {
			n.Volumes = append(n.Volumes, m.Name)
		}
	}
	// An image from a registry has a digest, and no alias.
	image, _ := r.engine.API().ImageInspect(ctx, c.Image) // after an error, the name decides
	alias := func(tag string) bool { _, is := transfer.Pinned(tag); return is }
	if !strings.Contains(c.Config.Image, "@") || slices.ContainsFunc(image.RepoTags, alias) {
		n.Image = c.Config.Image
	}
	return n
}

// awaitServing waits until a task accepts the connections that may be held for it. It returns false if there are none, or if it cannot tell.
// A task without named ports may be no server, so it is only given the time for which clients wait.
func (r *Runner) awaitServing(ctx context.Context, id string) bool {
	for s := r.sleeper(id); s != nil; {
		t := s.Assignment()
		res, err := r.engine.API().ContainerInspect(ctx, id, client.ContainerInspectOptions{})
		if err != nil || !agent.MaySleep(t) || healthOf(res.Container.Config, res.Container.State) == container.Unhealthy {
			break
		}
		idle, _ := elastic.IdleOf(t.Service.Labels) // managers have checked the labels
		ports := namedPorts(t)
		waiting, cancel := context.WithTimeout(ctx, idle.Wait)
		listens, known := netns.AwaitServing(waiting, res.Container, ports)
		cancel()
		if listens || !known || len(ports) == 0 || ctx.Err() != nil {
			return known
		}
		s.Explain(fmt.Sprintf("nothing listens on 0.0.0.0:%d in the container, so its clients are refused", slices.Min(ports)))
	}
	return false
}

// namedPorts returns the TCP ports of a task that its service publishes or names in labels.
func namedPorts(t protocol.Assignment) (ports []uint16) {
	declared, _ := label.Protocols(t.Service.Labels[label.Protocol]) // managers have checked it
	for port := range declared {
		ports = append(ports, port)
	}
	for key, value := range t.Service.Labels {
		route := strings.HasPrefix(key, strings.TrimSuffix(label.HTTPPort, "port")) || strings.HasPrefix(key, "traefik.http.services.")
		if port, err := strconv.ParseUint(value, 10, 16); err == nil && route && strings.HasSuffix(key, ".port") {
			ports = append(ports, uint16(port))
		}
	}
	if t.Endpoint != nil {
		for _, p := range t.Endpoint.Ports {
			if p.Protocol == network.TCP {
				ports = append(ports, uint16(p.TargetPort))
			}
		}
	}
	return ports
}
