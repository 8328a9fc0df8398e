package datapath

import (
	"fmt"
	"sync"

	"github.com/cilium/ebpf"
)

// Program is one of the overlay's programs. Each is for one kind of device.
type Program string

// The programs.
const (
	// Container runs on the node's end of a container's veth pair.
	Container Program = "container"
	// Stack runs there too while there is a network policy, for the packets that the node's stack sends to the container.
	Stack Program = "stack"
	// Tunnel runs on the VXLAN device.
	Tunnel Program = "tunnel"
	// Underlay runs on the node's own Ethernet devices.
	Underlay Program = "underlay"
	// Egress runs on the node's own devices too, for the packets that they send.
	Egress Program = "egress"
	// Layer3 runs on the node's own devices without an Ethernet header, such as those of VPNs.
	Layer3 Program = "layer3"
	// Local runs on lo.
	Local Program = "local"
	// Decrypted runs on the WireGuard devices.
	Decrypted Program = "decrypted"
)

// OnEgress reports whether the program sees the packets that its device sends.
func (p Program) OnEgress() bool { return p == Egress || p == Stack }

// Datapath is the overlay's part of a node's data path.
type Datapath struct {
	Ifaces    Table[uint32, Iface]
	Endpoints EndpointTable
	Subnets   Table[SubnetKey, uint32]
	Ranges    Table[RangeKey, Endpoint]
	Peers     Table[Addr, uint32]
	// OnLink are the peers whose direct frames are accepted. Direct are those that direct frames are sent to,
	// with the device for each.
	OnLink Table[Addr, OnLink]
	Direct Table[Addr, uint32]
	// Scrubbed are the indexes of the devices whose packets the kernel must scrub before a container gets them (bpf/scrub.h).
	Scrubbed Table[uint32, uint32]
	// Answers are written by the programs. They are the times of each peer's last answer to a probe, in
	// nanoseconds of the monotonic clock.
	Answers  Table[Addr, uint64]
	Settings Table[uint32, Settings]
	// Encrypted are the VNIs of encrypted networks, with EncryptedTunnel or EncryptedBare. Ciphers says how
	// encrypted packets reach a node. Inside maps the address that a node has inside WireGuard to the node.
	Encrypted *CachedTable[uint32, uint32]
	Ciphers   Table[Addr, Cipher]
	Inside    Table[Addr, Addr]
	// Self has one entry: the source MAC address of the node's tunnelled frames.
	Self Table[uint32, Self]
	// Source has one entry: the source address of the tunnel's packets, or zero if the routes choose it.
	Source Table[uint32, Addr]
	// MTU has one entry: the largest packet in bytes that fits into the tunnel to every peer.
	MTU Table[uint32, uint32]
	// Switches has one entry, a combination of the Switch constants.
	Switches Table[uint32, uint32]

	dir string
	obj overlayObjects
	ids sync.Map // of programs whose ID was needed, by *ebpf.Program
}

// Close releases the programs and maps. What is pinned continues to work.
func (d *Datapath) Close() error { return d.obj.Close() }

// FD returns the program's file descriptor, for attaching it as a filter.
func (d *Datapath) FD(p Program) int { return d.program(p).FD() }

// ID returns the program's ID in the kernel.
func (d *Datapath) ID(p Program) (uint32, error) {
	id, err := d.idOf(d.program(p))
	if err != nil {
		return 0, fmt.Errorf("program %s: %w", p, err)
	}
	return id, nil
}

func (d *Datapath) idOf(p *ebpf.Program) (uint32, error) {
	if id, known := d.ids.Load(p); known {
		return id.(uint32), nil //nolint:forcetypeassert // see below
	}
	info, err := p.Info()
	if err != nil {
		return 0, err
	}
	id, _ := info.ID()
	d.ids.Store(p, uint32(id)) // querying the ID takes about 100 us
	return uint32(id), nil
}

func (d *Datapath) program(p Program) *ebpf.Program {
	switch p {
	case Container:
		return d.obj.FromContainer
	case Stack:
		return d.obj.FromStack
	case Tunnel:
		return d.obj.FromTunnel
	case Underlay:
		return d.obj.FromUnderlay
	case Egress:
		return d.obj.ToUnderlay
	case Layer3:
		return d.obj.FromLayer3
	case Decrypted:
		return d.obj.FromCipher
	default:
		return d.obj.FromLocal
	}
}

// Capacities returns the maximum number of entries of the maps that can become full.
func (d *Datapath) Capacities() map[string]int {
	out := map[string]int{d.Endpoints.name: d.Endpoints.capacity()}
	for name, m := range map[string]*ebpf.Map{
		d.Subnets.name: d.Subnets.m, d.Ifaces.name: d.Ifaces.m, d.Peers.name: d.Peers.m,
	} {
		out[name] = int(m.MaxEntries())
	}
	return out
}
