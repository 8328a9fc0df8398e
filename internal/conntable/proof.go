package conntable

import (
	"errors"
	"net/netip"
)

// Containers tells a sweep about the containers of this node, each of which it names by an address on a network.
type Containers interface {
	// Ended reports whether no container of this node has the address, or routes for it.
	Ended(vni uint32, container netip.Addr) bool
	// Sockets visits the TCP connections of a container. It reports whether those are all that the container has.
	Sockets(vni uint32, container netip.Addr, visit func(local, remote netip.AddrPort)) (complete bool)
	// Probe makes a container reset those of the connections that it does not have. Each has the local end first, and
	// the addresses of the link. It must spare a connection whose socket may have other addresses, and it may overwrite the list.
	Probe(vni uint32, container netip.Addr, connections [][2]netip.AddrPort) error
}

// Socket is the end of a connection in a container, with the addresses that the container sees.
type Socket struct {
	VNI           uint32
	Local, Remote netip.AddrPort
	// Accepted says that the container is the server.
	Accepted bool
}

// client returns the end that identifies a connection. Rules in a container may change the other one, as for a redirected port or IPVS.
// With source NAT they change this one too, so a missing socket is no proof by itself; see Containers.Probe.
func (s Socket) client() netip.AddrPort {
	if s.Accepted {
		return s.Remote
	}
	return s.Local
}

type container struct {
	vni  uint32
	addr netip.Addr
}

const (
	// silence is the time in seconds after its last packet from which a socket is looked for.
	silence = 10
	// maxProbes is the number of probes in one sweep.
	maxProbes = 1 << 17
)

// Proof finds the connections of one sweep that no longer exist. It asks about each container once.
type Proof struct {
	containers Containers
	pressed    bool
	ended      map[container]bool
	// ends has both ends of each socket of a container, or nil if they are unknown.
	ends   map[container]map[netip.AddrPort]bool
	stale  map[container][][2]netip.AddrPort
	probes int
}

// NewProof returns the Proof for a sweep. With nil for c, it finds nothing.
func NewProof(c Containers, underPressure bool) *Proof {
	return &Proof{
		containers: c, pressed: underPressure,
		ended: map[container]bool{}, ends: map[container]map[netip.AddrPort]bool{}, stale: map[container][][2]netip.AddrPort{},
	}
}

// Ended reports whether the container of a connection has ended. The connection has been silent for so many seconds.
func (p *Proof) Ended(s Socket, idle int32) bool {
	if p.containers == nil || idle < 2 { // the container may be newer than what this sweep knows of its address
		return false
	}
	at := container{s.VNI, s.Local.Addr()}
	ended, known := p.ended[at]
	if !known {
		ended = p.containers.Ended(at.vni, at.addr)
		p.ended[at] = ended
	}
	return ended
}

// Check looks for the socket of an established TCP connection, and notes it for Probe if it is missing. It reports whether the
// container's sockets are known.
func (p *Proof) Check(s Socket, t Tracking, idle int32) (known bool) {
	if p.containers == nil || idle < silence || t.Part() != Established || !t.MayGoStale() && !p.pressed {
		return false
	}
	at := container{s.VNI, s.Local.Addr()}
	ends, listed := p.ends[at]
	if !listed {
		ends = p.list(at)
		p.ends[at] = ends
	}
	if ends != nil && !ends[s.client()] && p.probes < maxProbes {
		p.stale[at] = append(p.stale[at], [2]netip.AddrPort{s.Local, s.Remote})
		p.probes++
	}
	return ends != nil
}

func (p *Proof) list(at container) map[netip.AddrPort]bool {
	ends := map[netip.AddrPort]bool{}
	if !p.containers.Sockets(at.vni, at.addr, func(local, remote netip.AddrPort) { ends[local], ends[remote] = true, true }) {
		return nil
	}
	return ends
}

// Probe has the containers reset the connections whose sockets Check has not found. A reset closes their entries in each table that it
// passes, also on other nodes. If the list has missed a socket, its kernel sends an ACK instead.
func (p *Proof) Probe() (err error) {
	for at, connections := range p.stale {
		err = errors.Join(err, p.containers.Probe(at.vni, at.addr, connections))
	}
	return err
}
