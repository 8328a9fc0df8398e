package runner

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/meshd/base/tick"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// The functions below handle containers that users have connected to cluster networks. The
// endpoint option mesh.task holds the ID of the attachment, so no state is kept here.

// EnsureNetwork implements agent.Engine.
func (r *Runner) EnsureNetwork(ctx context.Context, n protocol.Network) error {
	return r.ensureNetwork(ctx, n)
}

// Attached implements agent.Engine.
func (r *Runner) Attached(ctx context.Context) ([]protocol.Attached, <-chan struct{}, error) {
	ids, gateways, err := r.clusterNetworks(ctx)
	if err != nil {
		return nil, r.attachments, err
	}
	list, err := r.engine().ContainerList(ctx, client.ContainerListOptions{All: true})
	if err != nil {
		return nil, r.attachments, convertError(err)
	}
	var out []protocol.Attached
	for _, c := range list.Items {
		if !onAny(c, ids) {
			continue
		}
		if task, err := r.isTask(ctx, c); task || err != nil {
			if err != nil {
				return nil, r.attachments, err
			}
			continue
		}
		res, err := r.engine().ContainerInspect(ctx, c.ID, client.ContainerInspectOptions{})
		if errdefs.IsNotFound(err) {
			continue
		}
		if err != nil {
			return nil, r.attachments, convertError(err)
		}
		if a, ok := attachedContainer(res.Container, ids); ok {
			a.Beside = a.Beside || hasOwnServers(res.Container, gateways)
			if a.Labels, err = r.policyLabels(ctx, c); err != nil {
				return nil, r.attachments, err
			}
			out = append(out, a)
		}
	}
	if ignored := limitPorts(out); len(ignored) > 0 {
		r.portWarning.Do(func() {
			r.log.Warn("published ports of containers ignored", "containers", ignored, "limit", protocol.MaxAttachedPorts)
		})
	}
	slices.SortFunc(out, func(a, b protocol.Attached) int { return strings.Compare(a.TaskID, b.TaskID) })
	return out, r.attachments, nil
}

// limitPorts removes the ports of containers with which all together would have more than managers
// accept of a node, and returns the names of these containers. Managers would ignore the ports, too,
// but reject a report with several times as many. The engine lists new containers first, and old ones
// keep their ports.
func limitPorts(all []protocol.Attached) (ignored []string) {
	left := protocol.MaxAttachedPorts
	for i, c := range slices.Backward(all) {
		if len(c.Ports) > left {
			ignored = append(ignored, c.Name)
			all[i].Ports = nil
			continue
		}
		left -= len(c.Ports)
	}
	return ignored
}

// clusterNetworks returns the IDs of the cluster networks that exist on the engine, by the
// engine's name, and their gateways.
func (r *Runner) clusterNetworks(ctx context.Context) (ids map[string]string, gateways []netip.Addr, err error) {
	res, err := r.engine().NetworkList(ctx, client.NetworkListOptions{Filters: client.Filters{}.Add("label", netopt.Network)})
	if err != nil {
		return nil, nil, convertError(err)
	}
	ids = map[string]string{}
	for _, n := range res.Items {
		if n.Driver == r.cfg.Driver {
			ids[n.Name] = n.Labels[netopt.Network]
			for _, c := range n.IPAM.Config {
				gateways = append(gateways, c.Gateway)
			}
		}
	}
	return ids, gateways, nil
}

func onAny(c container.Summary, networks map[string]string) bool {
	if c.NetworkSettings == nil {
		return false
	}
	for name := range c.NetworkSettings.Networks {
		if networks[name] != "" {
			return true
		}
	}
	return false
}

// attachedContainer returns a container as it is reported to the managers. It returns false if
// the container has no attachment, because it was connected without asking meshd.
func attachedContainer(c container.InspectResponse, networks map[string]string) (protocol.Attached, bool) {
	out := protocol.Attached{ContainerID: c.ID, Name: strings.TrimPrefix(c.Name, "/")}
	if c.State != nil {
		out.Running = c.State.Running
	}
	if c.NetworkSettings == nil {
		return out, false
	}
	out.Beside = onNamedNetwork(c, networks)
	for name, e := range c.NetworkSettings.Networks {
		id := networks[name]
		out.WayOut = out.WayOut || id == "" && e != nil && (e.Gateway.IsValid() || e.IPv6Gateway.IsValid())
		if id == "" || e == nil || e.DriverOpts[netopt.Task] == "" {
			continue
		}
		out.TaskID = e.DriverOpts[netopt.Task]
		out.Networks = append(out.Networks, protocol.AttachedTo{
			ID: id, Name: name, Addrs: addressesOf(e),
			Aliases: slices.DeleteFunc(slices.Clone(e.Aliases), func(a string) bool { return strings.HasPrefix(c.ID, a) }),
		})
	}
	slices.SortFunc(out.Networks, func(a, b protocol.AttachedTo) int { return strings.Compare(a.ID, b.ID) })
	if c.HostConfig != nil && !out.WayOut { // otherwise the engine publishes them
		out.Ports = portsOf(c.HostConfig.PortBindings)
	}
	return out, out.TaskID != ""
}

// addressesOf returns the configured addresses, which are the only ones of a container that
// does not run. The managers know the prefix lengths.
func addressesOf(e *network.EndpointSettings) []netip.Prefix {
	var out []netip.Prefix
	if e.IPAMConfig == nil {
		return nil
	}
	for _, a := range []netip.Addr{e.IPAMConfig.IPv4Address, e.IPAMConfig.IPv6Address} {
		if a.IsValid() {
			out = append(out, netip.PrefixFrom(a, a.BitLen()))
		}
	}
	return out
}

func portsOf(bindings network.PortMap) []swarm.PortConfig {
	var out []swarm.PortConfig
	for port, hosts := range bindings {
		for _, h := range hosts {
			number, err := strconv.ParseUint(h.HostPort, 10, 16)
			if err != nil || number == 0 {
				continue
			}
			out = append(out, swarm.PortConfig{
				Protocol: port.Proto(), TargetPort: uint32(port.Num()), PublishedPort: uint32(number), PublishMode: swarm.PortConfigPublishModeHost,
			})
		}
	}
	slices.SortFunc(out, func(a, b swarm.PortConfig) int {
		return strings.Compare(string(a.Protocol)+strconv.Itoa(int(a.PublishedPort)), string(b.Protocol)+strconv.Itoa(int(b.PublishedPort)))
	})
	return slices.CompactFunc(out, func(a, b swarm.PortConfig) bool { return a == b })
}

// Detach implements agent.Engine.
func (r *Runner) Detach(ctx context.Context, containerID, networkID string) error {
	ids, _, err := r.clusterNetworks(ctx)
	if err != nil {
		return err
	}
	for name, id := range ids {
		if id != networkID {
			continue
		}
		_, err := r.engine().NetworkDisconnect(ctx, name, client.NetworkDisconnectOptions{Container: containerID, Force: true})
		if err != nil && !errdefs.IsNotFound(err) {
			return convertError(err)
		}
	}
	return nil
}

// detachAll disconnects all attached containers from the cluster networks, because the node
// leaves its cluster.
func (r *Runner) detachAll(ctx context.Context) error {
	containers, _, err := r.Attached(ctx)
	errs := []error{err}
	for _, c := range containers {
		for _, n := range c.Networks {
			errs = append(errs, r.Detach(ctx, c.ContainerID, n.ID))
		}
	}
	return errors.Join(errs...)
}

// followChanges signals when the result of Attached, Volumes or Describe may have changed.
func (r *Runner) followChanges(ctx context.Context) error {
	for ctx.Err() == nil {
		stream := r.engine().Events(ctx, client.EventsListOptions{
			Since: strconv.FormatInt(time.Now().Add(-time.Second).Unix(), 10),
			Filters: client.Filters{}.Add("type", string(events.ContainerEventType), string(events.NetworkEventType), string(events.VolumeEventType)).
				Add("type", string(events.PluginEventType)).Add("event", string(events.ActionEnable), string(events.ActionDisable), string(events.ActionRemove)).
				Add("event", string(events.ActionCreate), string(events.ActionStart), string(events.ActionDie), string(events.ActionDestroy), string(events.ActionRename),
					string(events.ActionConnect), string(events.ActionDisconnect)),
		})
		notify(r.attachments)
		notify(r.volumes)
		notify(r.description)
		for open := true; open; {
			select {
			case m := <-stream.Messages:
				switch {
				case m.Type == events.PluginEventType:
					notify(r.description)
				case m.Type == events.VolumeEventType:
					if !volumes.Anonymous(m.Actor.ID) {
						notify(r.volumes)
					}
				case m.Action != events.ActionCreate && !r.isTaskEvent(m):
					notify(r.attachments)
				}
			case <-stream.Err: //nolint:errcheck // the stream is reopened in any case
				open = false
			}
		}
		tick.Sleep(ctx, time.Second)
	}
	return ctx.Err()
}

// isTaskEvent reports whether an event is about the container of a task. An event of a network
// has the container's ID, but not its labels.
func (r *Runner) isTaskEvent(m events.Message) bool {
	if m.Type == events.NetworkEventType {
		return r.taskOf(m.Actor.Attributes["container"]) != ""
	}
	return m.Actor.Attributes[netopt.Task] != ""
}

func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
