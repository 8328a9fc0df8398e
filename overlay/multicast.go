package overlay

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
)

// Relay copies multicast and broadcast to the containers of a network. Both drivers drop the originals.
type Relay interface {
	// Set replaces the relay's state. cluster is nil before the first State, and the relay then keeps what it has.
	Set(interfaces []RelayInterface, cluster *RelayCluster) error
	// Drops counts the packets that the relay has dropped, by reason.
	Drops() map[string]uint64
	// Watch calls changed when the relay has lost its state, until ctx ends.
	Watch(ctx context.Context, changed func()) error
	// Close releases the relay without stopping it.
	Close() error
}

// RelayInterface is the node's end of a container's interface.
type RelayInterface struct {
	Ifindex int
	VNI     uint32
	Addrs   []netip.Prefix
}

// RelayCluster describes the networks with multicast, and the ways to their other nodes.
type RelayCluster struct {
	Networks []RelayNetwork
	// Tunnel is the index of the tunnel device, and Port its UDP port.
	Tunnel int
	Port   uint16
	// Source is the outer source address of the tunnel. If it is unset, the routes choose.
	Source netip.Addr
	// WireGuard are the indexes of the WireGuard devices, and Inside is this node's address in them.
	WireGuard []int
	Inside    netip.Addr
	// Encrypted are the peers that use WireGuard, by their underlay address.
	Encrypted map[netip.Addr]RelayPeer
}

// RelayNetwork is a network with multicast.
type RelayNetwork struct {
	VNI       uint32
	Subnets   []netip.Prefix
	Encrypted bool
	// MTU is the longest packet in bytes that fits into the tunnel and into WireGuard, as far as the network uses them.
	MTU       int
	Endpoints []Endpoint
}

// RelayPeer is a node that is reached through WireGuard.
type RelayPeer struct {
	// Ifindex is the device for the peer's key, or zero if there is none yet.
	Ifindex int
	// Inside is the peer's address in that device.
	Inside netip.Addr
	// Always says that the peer gets the packets of all networks that way, and Sealed that only such packets are accepted from it.
	Always, Sealed bool
}

// setRelay updates the relay. o.mu is held.
func (o *Overlay) setRelay(s State, host hostInfo) error {
	if o.cfg.Relay == nil {
		return nil
	}
	var interfaces []RelayInterface
	for _, p := range host.ports {
		if o.state == nil || s.relays(p.VNI) {
			interfaces = append(interfaces, RelayInterface{p.ifindex, p.VNI, p.Addrs})
		}
	}
	if o.state == nil {
		_ = o.cfg.Relay.Set(interfaces, nil) // the first state replaces a relay that fails
		return nil
	}
	cluster := relayCluster(s, host)
	var errs []error
	if err := o.cfg.Relay.Set(interfaces, cluster); err != nil {
		for _, n := range cluster.Networks {
			errs = append(errs, &NetworkError{n.VNI, fmt.Errorf("multicast relay: %w", err)})
		}
	}
	return errors.Join(errs...)
}

func relayCluster(s State, host hostInfo) *RelayCluster {
	c := &RelayCluster{Tunnel: host.tunnel, Port: s.VXLANPort, Source: host.source}
	for _, n := range s.Networks {
		if n.relayed() {
			c.Networks = append(c.Networks, relayNetwork(s, host, n))
		}
	}
	if len(c.Networks) == 0 || !s.needsWireGuard() {
		return c
	}
	c.Inside, c.Encrypted = insideAddr6(s.ID), map[netip.Addr]RelayPeer{}
	for _, p := range s.encryptedPeers() {
		c.Encrypted[p.Addr] = RelayPeer{host.deviceTo(p), insideAddr6(p.ID), p.pair.Encrypts, p.pair.sealed()}
	}
	for _, d := range host.wireguard {
		c.WireGuard = append(c.WireGuard, d.ifindex)
	}
	slices.Sort(c.WireGuard)
	return c
}

func relayNetwork(s State, host hostInfo, n Network) RelayNetwork {
	if !n.encrypted() {
		n.Transport = TransportVXLAN // the relay sends no direct frames
	}
	out := RelayNetwork{VNI: n.VNI, Subnets: n.Subnets, Encrypted: n.encrypted(), MTU: innerMTU(s, host, n)}
	second := map[netip.Addr]bool{} // they would count against the senders' limits
	for _, r := range n.Ranges {
		if !n.routed(r) {
			second[r.Prefix.Addr()] = true
		}
	}
	for _, e := range s.Endpoints {
		if e.VNI == n.VNI && e.Node.IsValid() && e.Node != s.Local && !second[e.Addr] {
			out.Endpoints = append(out.Endpoints, e)
		}
	}
	return out
}

// relayed reports whether the network has multicast.
func (n Network) relayed() bool { return n.Multicast && !n.Mesh }

// relays reports whether the network with a VNI has multicast.
func (s State) relays(vni uint32) bool {
	return slices.ContainsFunc(s.Networks, func(n Network) bool { return n.VNI == vni && n.relayed() })
}

// relayedSubnets returns the subnets of the networks with multicast.
func (s State) relayedSubnets() (out []netip.Prefix) {
	for _, n := range s.Networks {
		if n.relayed() {
			out = append(out, n.Subnets...)
		}
	}
	return out
}
