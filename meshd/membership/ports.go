package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/meshd/host/ports"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/overlay/gossip"
)

// Another program may already use a port that a new node needs. Most often that is the machine's own Docker Engine, as a member of
// a Docker swarm.

// Advice for users if another program uses a port.
const (
	otherControlPort = "choose another port with --listen-addr"
	// OtherGossipPort is the advice for the gossip port.
	OtherGossipPort = "start meshd with another --gossip-port on all nodes"
)

// gossipInUse returns an error if gossip cannot listen at addr.
func gossipInUse(addr netip.Addr, port uint16) error {
	return machine.ExplainPortInUse(gossip.TryPort(netip.AddrPortFrom(addr, port)), OtherGossipPort)
}

// checkPorts returns an error if the node at addr cannot have a port that every swarm needs.
func checkPorts(addr netip.Addr, p ports.Ports) error {
	return cmp.Or(gossipInUse(addr, p.Gossip), machine.DataPathInUse(p.DataPath))
}

// choosePorts returns the ports of a new swarm whose first node is at addr. It replaces default ports that are in use, with a warning
// for each, since firewalls may be open for the defaults only.
func choosePorts(addr netip.Addr, p ports.Ports) (_ ports.Ports, warnings []string) {
	const step, attempts = 10, 20
	for _, c := range []struct {
		purpose string
		port    *uint16
		given   bool
		inUse   func(uint16) error
	}{
		{"port %d for gossip", &p.Gossip, p.Given.Gossip, func(port uint16) error { return gossipInUse(addr, port) }},
		{"UDP port %d for overlay networks", &p.DataPath, p.Given.DataPath, machine.DataPathInUse},
		{"UDP port %d and the next one for WireGuard", &p.WireGuard, p.Given.WireGuard, machine.WireGuardInUse},
	} {
		var taken *machine.PortInUseError
		if c.given || !errors.As(c.inUse(*c.port), &taken) {
			continue
		}
		for i := range uint16(attempts) {
			if port := *c.port + (i+1)*step; c.inUse(port) == nil {
				*c.port = port
				warnings = append(warnings, fmt.Sprintf("%s, so this swarm uses "+c.purpose+"; open it in firewalls between the nodes", taken.Fact(), port))
				break
			}
		}
	}
	return p, warnings
}

// portWarnings returns what the user should know about the ports p of a new node.
func portWarnings(rec node.Record, p ports.Ports) (out []string) {
	if taken, is := errors.AsType[*machine.PortInUseError](machine.WireGuardInUse(p.WireGuard)); is && p.Given.WireGuard {
		out = append(out, fmt.Sprintf("encryption will not work on this node: %v", taken))
	} else if is {
		port := machine.FreeWireGuardPort(p.WireGuard, nil)
		out = append(out, fmt.Sprintf("%s, so this node uses UDP port %d and the next one for WireGuard", taken.Fact(), port))
	}
	if rec.GossipPort != 0 && rec.GossipPort != p.Gossip {
		out = append(out, fmt.Sprintf("this node has --gossip-port %d, but the swarm was created with %d; it must be the same on all nodes", p.Gossip, rec.GossipPort))
	}
	return out
}

// checkEngine returns an error if the engine is a snap. It also does if the engine is in a Docker swarm, since both would use the same ports.
func (m *Membership) checkEngine(ctx context.Context) error {
	snap, err := doctor.IsSnap(ctx, m.cfg.EngineSocket)
	if snap {
		return rpc.Errorf(errdefs.ErrUnavailable, "%s: %s", doctor.Snap, doctor.SolveSnap)
	}
	if err != nil || m.cfg.BesideSwarm {
		return err
	}
	if in, err := doctor.InOwnSwarm(ctx, m.cfg.EngineSocket); err != nil || !in {
		return err
	}
	return rpc.Errorf(errdefs.ErrUnavailable, "%s. Either %s", doctor.OwnSwarm, doctor.SolveOwnSwarm(m.cfg.EngineSocket))
}
