// Package wellknown defines the default port numbers, the packet marks and the addresses for multicast. It has no
// dependencies, so that both the data plane and the control plane can import it.
package wellknown

// The ports between nodes are those of Docker Swarm and of WireGuard's own tools.
const (
	ControlPort   = 2377
	GossipPort    = 7946
	VXLANPort     = 4789
	WireGuardPort = 51820
	DNSPort       = 53
)

// RangeMark is the upper byte of the mark of packets between a network and its routed ranges. The other bytes are the VNI.
const RangeMark = 0x32000000

// OpenMark are the bits of the mark with which packets pass a host's firewall that drops them by default ('M').
const OpenMark = 0x4d000000
