package overlay

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/probe"
	"github.com/meshd/meshd/overlay/wireguard"
)

// Arrival says which packets of a peer this node has accepted.
type Arrival = probe.Arrival

// Reach sends packets through the tunnel to all peers, and returns when ctx ends what arrived from which peer. The peers must do the
// same at the same time. The packets have the source address of containers' tunnelled packets, and must pass the same check of the sender.
func (o *Overlay) Reach(ctx context.Context) (map[netip.Addr]Arrival, error) {
	s, host, err := o.stateAndHost()
	if err != nil {
		return nil, err
	}
	if host.tunnel == 0 {
		return nil, fmt.Errorf("the tunnel device %s for UDP port %d is missing or down", link.VXLANName, s.VXLANPort)
	}
	t := probe.Tunnel{Device: host.tunnel, Port: s.VXLANPort, Local: s.Local, Source: host.source, Peers: map[netip.Addr]int{}}
	if o.cfg.Driver != DriverBridge {
		t.Loopback = host.loopback
	}
	for _, p := range s.Peers {
		t.Peers[p.Addr] = host.paths[p.Addr].MTU
	}
	return t.Run(ctx)
}

// ReachEncrypted is like Reach for WireGuard. The result has the peers that packets were sent to: those with a session, and with a
// container on an encrypted network on which this node has one, too.
func (o *Overlay) ReachEncrypted(ctx context.Context) (map[netip.Addr]Arrival, error) {
	s, host, err := o.stateAndHost()
	if err != nil {
		return nil, err
	}
	w := probe.WireGuard{Local: s.Local, MTU: innerMTU(s, host, Network{Transport: TransportWireGuard}), Peers: map[netip.Addr][]probe.Flow{}}
	for _, d := range host.wireguard {
		w.Devices = append(w.Devices, d.ifindex)
	}
	flows := encryptedFlows(s, host)
	for _, p := range o.EncryptedPeers() {
		if !p.Keyed || p.Silent(time.Now()) {
			continue
		}
		for _, f := range flows[p.Addr] {
			f.Device = host.wireguard[wireguard.DeviceName(p.Epoch)].ifindex
			w.Peers[p.Addr] = append(w.Peers[p.Addr], f)
		}
	}
	if len(w.Peers) == 0 {
		return nil, nil
	}
	return w.Run(ctx)
}

// encryptedFlows returns some pairs of addresses that WireGuard takes, by peer.
func encryptedFlows(s State, host hostInfo) map[netip.Addr][]probe.Flow {
	const enough = 8
	out := map[netip.Addr][]probe.Flow{}
	if s.mesh().encrypted() {
		for _, p := range s.Peers {
			out[p.Addr] = []probe.Flow{{From: insideAddr(s.ID), To: insideAddr(p.ID)}}
		}
		return out
	}
	own := map[uint32][]netip.Prefix{}
	for _, p := range host.ports {
		if slices.ContainsFunc(s.Networks, func(n Network) bool { return n.VNI == p.VNI && n.encrypted() }) {
			own[p.VNI] = append(own[p.VNI], p.Addrs...)
		}
	}
	for _, e := range s.Endpoints {
		for _, from := range own[e.VNI] {
			if len(out[e.Node]) < enough && from.Addr().Is6() == e.Addr.Is6() {
				out[e.Node] = append(out[e.Node], probe.Flow{From: from.Addr(), To: e.Addr})
			}
		}
	}
	return out
}

// stateAndHost returns the desired state of a node in a swarm, and reads the host's current one.
func (o *Overlay) stateAndHost() (State, hostInfo, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	s := o.desired()
	if !s.Local.IsValid() {
		return s, hostInfo{}, errors.New("this node has not received the state of its networks from a manager")
	}
	host, err := o.host(s, true)
	return s, host, err
}
