package observe

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// container is the start of a trace.
type container struct {
	name, task, service string
	addrs               []networkAddr
	// hasGateway is true if a network of the engine has the container's default route.
	hasGateway bool
	// hosts are the extra lines of its /etc/hosts.
	hosts []string
	stack string
	// device is set if the trace begins at one instead.
	device *protocol.Device
}

// networkAddr is a container's address on a network.
type networkAddr struct {
	network protocol.Network
	addr    netip.Addr
}

// on returns the address that the container uses on a network to send to another address, preferably of the same IP version.
func (c container) on(id string, to netip.Addr) (from netip.Addr, member bool) {
	for _, p := range c.addrs {
		if p.network.ID != id {
			continue
		}
		if p.addr.Is4() == to.Is4() {
			return p.addr, true
		}
		from, member = p.addr, true
	}
	return from, member
}

// findContainer returns the container that ref names.
func findContainer(v View, attached []attachment, ref string) (container, error) {
	if name, is := strings.CutPrefix(ref, "device/"); is {
		return findDevice(v, name)
	}
	addr, _ := netip.ParseAddr(ref)
	for _, a := range v.Tasks {
		name := plan.ContainerName(a)
		slot, _, _ := strings.Cut(strings.TrimPrefix(name, a.ServiceName+"."), ".")
		c := container{name: name, task: a.Task.ID, service: a.ServiceName, hasGateway: a.HasGateway, stack: a.Service.Labels[store.StackLabel]}
		if spec := a.Task.Spec.ContainerSpec; spec != nil {
			c.hosts = spec.Hosts
		}
		for _, at := range a.Task.NetworksAttachments {
			for _, n := range v.Networks {
				for _, p := range at.Addresses {
					if n.ID == at.Network.ID {
						c.addrs = append(c.addrs, networkAddr{n, p.Addr()})
					}
				}
			}
		}
		has := slices.ContainsFunc(c.addrs, func(p networkAddr) bool { return p.addr == addr })
		if has || ref == name || ref == a.Task.ID || ref == a.ServiceName+"."+slot {
			return requireAddrs(c)
		}
	}
	for _, a := range attached {
		for _, p := range a.Addrs {
			if n, ok := v.network(a.VNI); ok && p.Addr() == addr {
				return container{name: "container at " + ref, addrs: []networkAddr{{n, addr}}}, nil
			}
		}
	}
	return container{}, v.notFoundError(ref, addr)
}

func requireAddrs(c container) (container, error) {
	if len(c.addrs) == 0 {
		return c, rpc.Errorf(errdefs.ErrFailedPrecondition, "container %s is not on a network of the swarm; the engine routes its packets", c.name)
	}
	return c, nil
}

// notFoundError returns the error for a container that does not run on this node.
func (v View) notFoundError(ref string, addr netip.Addr) error {
	for _, n := range v.Networks {
		for _, e := range n.Endpoints {
			if e.NodeID != v.Self && (e.Name == ref || e.TaskID == ref || slices.Contains(e.Addrs, addr)) {
				return rpc.Errorf(errdefs.ErrNotFound, "%s is on node %s: only that node can trace from it (meshctl --host ...)", ref, nodeName(v.node(e.NodeID)))
			}
		}
	}
	names := make([]string, 0, len(v.Tasks))
	for _, a := range v.Tasks {
		if name := plan.ContainerName(a); name != "" {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return rpc.Errorf(errdefs.ErrNotFound, "no container %s on this node, which has no tasks", ref)
	}
	slices.Sort(names)
	return rpc.Errorf(errdefs.ErrNotFound, "no container %s on this node; its containers are %s; others cannot be traced", ref, strings.Join(names, ", "))
}
