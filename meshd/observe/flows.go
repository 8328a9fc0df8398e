package observe

import (
	"context"
	"net/netip"
	"strconv"
	"time"

	"github.com/meshd/meshd/internal/conntable"
	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/ebpf"
	"github.com/meshd/meshd/meshd/report"
)

// Flow is a connection that this node forwards to a backend.
type Flow = report.Flow

// Flows returns the connections of a service, or of all services if service is empty. Only open ones are included unless
// all is set.
func (o *Observer) Flows(_ context.Context, service string, all bool) ([]Flow, error) {
	flows, err := o.Balancer.FlowsFunc(func(f ebpf.Flow) bool {
		return (service == "" || f.Service == service) && (all || flowState(f) == flowOpen)
	})
	if err != nil {
		return nil, err
	}
	v := o.Dataplane.Snapshot()
	owners, devices := owners(v), map[netip.Addr]string{}
	for _, d := range v.Devices {
		devices[d.Addr] = d.Name
	}
	out := make([]Flow, 0, len(flows))
	for _, f := range flows {
		flow := flowOf(v, owners, f, flowState(f))
		if flow.Device = devices[f.Client.Addr()]; flow.Device != "" {
			flow.Origin = "device"
		}
		out = append(out, flow)
	}
	return out, nil
}

// owner is the task that has an address, and the name of its node.
type owner struct{ task, node string }

// ownerKey is an address on a network.
type ownerKey struct {
	vni  uint32
	addr netip.Addr
}

// owners returns the owners of all addresses in v.
func owners(v View) map[ownerKey]owner {
	names := map[string]string{}
	for _, n := range v.Nodes {
		names[n.ID] = nodeName(n)
	}
	out := map[ownerKey]owner{}
	for _, n := range v.Networks {
		for _, e := range n.Endpoints {
			for _, a := range e.Addrs {
				out[ownerKey{n.VNI, a}] = owner{e.Name, names[e.NodeID]}
			}
		}
	}
	return out
}

func flowOf(v View, owners map[ownerKey]owner, f ebpf.Flow, state string) Flow {
	backend := owners[ownerKey{f.Key.VNI, f.Backend.Addr()}]
	network := strconv.Itoa(int(f.Key.VNI))
	if n, ok := v.network(f.Key.VNI); ok {
		network = n.Name
	}
	return Flow{
		Service: f.Service, Network: network, Protocol: protocolName(f.Protocol),
		Client: f.Client, To: f.To, Backend: f.Backend, Task: backend.task, Node: backend.node,
		Origin: string(f.Origin), State: state, IdleSeconds: int(f.Idle.Seconds()),
	}
}

// States of connections.
const (
	flowOpen    = "open"
	flowIdle    = "idle"
	flowClosing = "closing"
)

// udpIdle is the time after which a UDP flow without packets counts as idle, until it is removed.
const udpIdle = conntable.IdleTime * time.Second

func flowState(f ebpf.Flow) string {
	switch {
	case f.Closing:
		return flowClosing
	case f.Protocol == ipvs.UDP && f.Idle > udpIdle:
		return flowIdle
	}
	return flowOpen
}
