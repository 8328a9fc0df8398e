// Package ports defines the ports on which nodes communicate with each other, and their defaults.
package ports

import (
	"cmp"
	"fmt"

	"github.com/meshd/meshd/overlay/wellknown"
)

// Ports are the ports on which a node listens for other nodes.
type Ports struct {
	Control  uint16 // TCP
	Gossip   uint16 // TCP and UDP
	DataPath uint16 // UDP, of VXLAN
	// WireGuard is a UDP port. Nodes also use the next one.
	WireGuard uint16
	// Given tells the ports that the user set from the defaults.
	Given Given
}

// Given says which ports the user set. meshd never chooses others in their place.
type Given struct{ Gossip, DataPath, WireGuard bool }

// InSwarm returns the ports of a node in a swarm with these ports. Zero stands for a port that the swarm does not store, as in swarms
// of earlier versions. Given ports for gossip and WireGuard have precedence, since they are the way to change those of a swarm.
func (p Ports) InSwarm(gossip, dataPath, wireGuard uint16) Ports {
	p.DataPath = cmp.Or(dataPath, p.DataPath)
	if !p.Given.Gossip {
		p.Gossip = cmp.Or(gossip, p.Gossip)
	}
	if !p.Given.WireGuard {
		p.WireGuard = cmp.Or(wireGuard, p.WireGuard)
	}
	return p
}

// Default returns the ports of a node. They are those of Docker Swarm, and WireGuard's own.
func Default() Ports {
	return Ports{Control: wellknown.ControlPort, Gossip: wellknown.GossipPort, DataPath: wellknown.VXLANPort, WireGuard: wellknown.WireGuardPort}
}

// BesideSwarm returns the default ports of a node whose engine is in a Docker swarm, which uses the others.
func BesideSwarm() Ports {
	return Ports{Control: 2378, Gossip: 7947, DataPath: 4788, WireGuard: Default().WireGuard}
}

// Port is a port with its purpose.
type Port struct {
	Network string // tcp or udp
	Number  uint16
	For     string
}

// ForEncryption is the purpose of the ports of WireGuard.
const ForEncryption = "encryption"

// String returns the port as firewalls write it, such as 2377/tcp.
func (p Port) String() string { return fmt.Sprintf("%d/%s", p.Number, p.Network) }

// List returns each port that other nodes must reach.
func (p Ports) List() []Port {
	return []Port{
		{"tcp", p.Control, "control"}, {"tcp", p.Gossip, "gossip"}, {"udp", p.Gossip, "gossip"}, {"udp", p.DataPath, "overlay"},
		{"udp", p.WireGuard, ForEncryption}, {"udp", p.WireGuard + 1, ForEncryption},
	}
}
