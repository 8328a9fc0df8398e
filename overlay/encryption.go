package overlay

import (
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft"
	"github.com/meshd/meshd/overlay/object"
	"github.com/meshd/meshd/overlay/wireguard"
)

// maxRotation is how long a key rotation waits for peers that do not take the new key.
const maxRotation = time.Hour

// encryption manages this node's WireGuard keys and devices.
type encryption struct {
	ring *wireguard.Keyring
	// routes says that the kernel routes the packets of containers into the devices, as with DriverBridge.
	routes bool
	// changed is closed when the keys change.
	changed chan struct{}
	// settled is the time since which all peers have had the newest keys during a rotation, or zero.
	settled time.Time
	// switched is set once this node no longer sends with its former key. It tells its peers by announcing only the new one.
	switched bool
	// unsaved is the error that kept the keys from being stored, or nil. They are used anyway, because peers would not wait for other keys,
	// and the node must keep acknowledging changes.
	unsaved error
	// devices are the WireGuard devices as of the last reconcile, by name.
	devices map[string]wgDevice
}

// addTo adds to host the keys and the last known state of the WireGuard devices' peers.
func (e *encryption) addTo(host *hostInfo) {
	host.keys = e.ring.Public()
	devices := map[string]wgDevice{}
	for name, d := range host.wireguard {
		devices[name] = wgDevice{d.ifindex, e.devices[name].peers}
	}
	host.wireguard = devices
}

// lastHost returns the keys and devices as of the last reconcile.
func (e *encryption) lastHost() hostInfo {
	return hostInfo{wireguard: e.devices, keys: e.ring.Public()}
}

// putDevices updates the keys, creates the devices, configures that of the newest key, and updates host.
func (e *encryption) putDevices(k kernel, s State, host *hostInfo, overlap time.Duration) error {
	err := e.updateKeys(s, *host, overlap)
	host.keys = e.ring.Public()
	e.devices = map[string]wgDevice{}
	for _, want := range e.wantDevices(s, *host) {
		if _, exists := host.wireguard[want.Name]; !exists || want.Epoch == s.KeyEpoch {
			err = errors.Join(err, e.putDevice(k, s, *host, want))
		}
	}
	return err
}

func (e *encryption) putDevice(k kernel, s State, host hostInfo, want wireguard.Device) error {
	mtu := innerMTU(s, host, Network{Transport: TransportWireGuard})
	if e.routes && slices.Contains(s.families(), true) {
		mtu = max(mtu, minMTU6)
	}
	d, err := k.putWireGuard(want, mtu)
	if err != nil {
		return ofEncrypted(s, err)
	}
	e.devices[want.Name], host.wireguard[want.Name] = d, d
	return nil
}

// ofEncrypted returns err as a NetworkError of each encrypted network. The other networks work without WireGuard, at least on this node,
// so the error for their peers has a VNI that no network has.
func ofEncrypted(s State, err error) error {
	var errs []error
	if !slices.ContainsFunc(s.Networks, Network.encrypted) {
		errs = append(errs, &NetworkError{0, err})
	}
	for _, n := range s.Networks {
		if n.encrypted() {
			errs = append(errs, &NetworkError{n.VNI, err})
		}
	}
	return errors.Join(errs...)
}

// removeDevices removes the devices that are no longer needed, and the peers that have left the former one. Packets must have their new
// routes by then.
func (e *encryption) removeDevices(k kernel, s State, host hostInfo) error {
	var errs []error
	keys, needed := e.ring.Public(), s.needsWireGuard()
	if needed && len(keys) > 1 {
		errs = append(errs, e.putDevice(k, s, host, e.wantDevices(s, host)[1]))
	}
	for name := range host.wireguard {
		if !needed || !slices.ContainsFunc(keys, func(key wireguard.PublicKey) bool { return wireguard.DeviceName(key.Epoch) == name }) {
			errs = append(errs, k.removeWireGuard(name))
		}
	}
	return errors.Join(errs...)
}

// updateKeys creates the key of the cluster's epoch, and advances a rotation.
func (e *encryption) updateKeys(s State, host hostInfo, overlap time.Duration) error {
	if s.empty() {
		return e.unlessUnsaved(e.ring.Forget())
	}
	now := time.Now()
	moved := e.ring.Move(s.WireGuardPort)
	changed, err := e.ring.Follow(s.KeyEpoch, now)
	if changed {
		e.settled, e.switched = time.Time{}, false
	}
	changed, err = changed || moved, e.unlessUnsaved(err)
	if since, rotating := e.ring.Rotating(); rotating && err == nil {
		if !host.keysSettled(s) {
			e.settled = time.Time{}
		} else if e.settled.IsZero() {
			e.settled = now
		}
		if !e.switched && !e.settled.IsZero() && now.Sub(e.settled) > overlap {
			e.switched, changed = true, true
		}
		// A handshake does not show that a peer has switched: its daemon may have ended just before.
		undecided := slices.ContainsFunc(s.encryptedPeers(), func(p Peer) bool { return len(p.Keys) > 1 && p.Keys[0].Epoch == s.KeyEpoch })
		if e.switched && !undecided || now.Sub(since) > maxRotation {
			changed, err = true, e.unlessUnsaved(e.ring.Retire())
		}
	}
	if changed && err == nil {
		close(e.changed)
		e.changed = make(chan struct{})
	}
	return err
}

// announced returns the keys that peers get.
func (e *encryption) announced() []wireguard.PublicKey {
	keys := e.ring.Public()
	if e.switched && len(keys) > 1 {
		return keys[:1]
	}
	return keys
}

// unlessUnsaved sets unsaved, and returns all other errors.
func (e *encryption) unlessUnsaved(err error) error {
	if e.unsaved = nil; errors.Is(err, wireguard.ErrUnsaved) {
		e.unsaved = err
		return nil
	}
	return err
}

// needsWireGuard reports whether the node needs WireGuard devices. They exist before an encrypted network reaches another node.
func (s State) needsWireGuard() bool {
	encrypts := slices.ContainsFunc(s.Networks, Network.encrypted)
	return slices.ContainsFunc(s.Peers, func(p Peer) bool { return encrypts || p.pair.usesWireGuard() })
}

// needsInside reports whether the node needs its address inside WireGuard.
func (s State) needsInside() bool {
	encrypts := s.mesh().encrypted()
	return slices.ContainsFunc(s.Peers, func(p Peer) bool { return encrypts || p.pair.usesWireGuard() })
}

// wantDevices returns the WireGuard devices that s requires.
func (e *encryption) wantDevices(s State, host hostInfo) []wireguard.Device {
	if !s.needsWireGuard() {
		return nil
	}
	devices := e.ring.Devices()
	for i := range devices {
		if s.needsInside() {
			devices[i].Addrs = append(devices[i].Addrs, insideAddr(s.ID))
		}
		if needsInside6(s, host) {
			devices[i].Addrs = append(devices[i].Addrs, insideAddr6(s.ID))
		}
	}
	allowed, ranges := allowedAddrs(s), allowedRanges(s)
	for _, p := range s.encryptedPeers() {
		peer := wireguard.Peer{Allowed: append(allowed[p.Addr], insideAddr(p.ID), insideAddr6(p.ID)), Ranges: ranges[p.Addr], Lost: p.Silent}
		for _, d := range devices {
			if key, ok := p.key(d.Epoch); ok && p.Addr.IsValid() {
				all := p.endpoints(key)
				peer.Endpoint, peer.Alternatives = all[0], all[1:]
				d.Peers[key.Key] = peer
			}
		}
	}
	return devices
}

// endpoints returns where the peer may receive packets for a key, in the order to try.
func (p Peer) endpoints(key wireguard.PublicKey) []netip.AddrPort {
	all := []netip.AddrPort{netip.AddrPortFrom(p.underlay().Unmap(), key.Port)}
	if key.MappedPort != 0 && key.MappedPort != key.Port {
		all = append(all, netip.AddrPortFrom(p.underlay().Unmap(), key.MappedPort))
	}
	for _, a := range p.Endpoints {
		if a != p.underlay() {
			all = append(all, netip.AddrPortFrom(a.Unmap(), key.Port))
		}
	}
	return all
}

// allowedAddrs returns the containers' addresses that each node may send encrypted packets from.
func allowedAddrs(s State) map[netip.Addr][]netip.Addr {
	networks, peers := s.networksByVNI(), s.peersByAddr()
	out := map[netip.Addr][]netip.Addr{}
	for _, e := range s.Endpoints {
		if n, known := networks[e.VNI]; known && !n.Mesh && (n.encrypted() || peers[e.Node].pair.usesWireGuard()) {
			out[e.Node] = append(out[e.Node], e.Addr)
		}
	}
	return out
}

// wantInside adds what both drivers need for the addresses of nodes inside WireGuard.
func wantInside(w object.Set, s State, host hostInfo) {
	if !s.needsInside() {
		return
	}
	w[object.InsideRules{}] = nft.Inside{Addr: insideAddr(s.ID), Tunnel: s.VXLANPort, Gossip: s.GossipPort}
	for _, p := range s.encryptedPeers() {
		if ifindex := host.deviceTo(p); ifindex != 0 { // the route must precede the default route of a VPN
			w[object.InsideRoute{To: insideAddr(p.ID)}] = link.Route{Ifindex: ifindex, Source: insideAddr(s.ID), First: true}
		}
	}
}

// putWireGuard creates the device in the kernel or, if the kernel has no WireGuard, starts a
// process that provides it. A device whose process has ended is removed, and the next call
// creates it again.
func (k *linuxKernel) putWireGuard(d wireguard.Device, mtu int) (wgDevice, error) {
	if k.wireguard == nil {
		client, err := wireguard.Open()
		if err != nil {
			return wgDevice{}, err
		}
		k.wireguard = client
	}
	err := k.Netlink.PutWireGuard(d.Name, mtu)
	if errors.Is(err, link.ErrNoWireGuard) {
		if err = wireguard.Start(d.Name, mtu); err == nil {
			err = k.Netlink.PutWireGuard(d.Name, mtu)
		}
	}
	if err != nil {
		return wgDevice{}, err
	}
	for _, a := range d.Addrs {
		if err := k.Netlink.PutAddr(d.Name, a); err != nil {
			return wgDevice{}, err
		}
	}
	peers, err := k.wireguard.Put(d)
	if errors.Is(err, wireguard.ErrNoDevice) {
		return wgDevice{}, errors.Join(err, k.removeWireGuard(d.Name))
	}
	if err != nil {
		return wgDevice{}, err
	}
	devices, err := k.Netlink.Devices()
	for _, dev := range devices {
		if dev.Name == d.Name {
			return wgDevice{ifindex: dev.Index, peers: peers}, err
		}
	}
	return wgDevice{}, errors.Join(err, wireguard.ErrNoDevice)
}

func (k *linuxKernel) removeWireGuard(name string) error { return k.Netlink.DeleteDevice(name) }
