package overlay

import (
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/wireguard"
)

// maxRotation is how long a key rotation waits for peers that do not take the new key.
const maxRotation = time.Hour

// encryption manages this node's WireGuard keys and devices.
type encryption struct {
	ring *wireguard.Keyring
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

// putDevices updates the keys, creates the devices, configures that of the newest key, and updates host.
func (e *encryption) putDevices(k kernel, s State, host *hostInfo, overlap time.Duration) error {
	err := e.updateKeys(s, *host, overlap)
	host.keys = e.ring.Public()
	e.devices = map[string]wgDevice{}
	for _, want := range e.wantDevices(s) {
		if _, exists := host.wireguard[want.Name]; !exists || want.Epoch == s.KeyEpoch {
			err = errors.Join(err, e.putDevice(k, s, *host, want))
		}
	}
	return err
}

func (e *encryption) putDevice(k kernel, s State, host hostInfo, want wireguard.Device) error {
	d, err := k.putWireGuard(want, innerMTU(s, host, Network{Transport: TransportWireGuard}))
	if err != nil {
		return ofEncrypted(s, err)
	}
	e.devices[want.Name], host.wireguard[want.Name] = d, d
	return nil
}

// ofEncrypted returns err as a NetworkError of each encrypted network. The other networks work without WireGuard.
func ofEncrypted(s State, err error) error {
	var errs []error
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
	wanted := e.wantDevices(s)
	if len(wanted) > 1 {
		errs = append(errs, e.putDevice(k, s, host, wanted[1]))
	}
	for name := range host.wireguard {
		if !slices.ContainsFunc(wanted, func(d wireguard.Device) bool { return d.Name == name }) {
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

// wantDevices returns the WireGuard devices that s requires. Without an encrypted network there are none.
func (e *encryption) wantDevices(s State) []wireguard.Device {
	if !slices.ContainsFunc(s.Networks, Network.encrypted) {
		return nil
	}
	devices := e.ring.Devices()
	allowed, ranges := allowedAddrs(s), allowedRanges(s)
	for i := range devices {
		if s.mesh().encrypted() {
			devices[i].Addr = insideAddr(s.ID)
		}
	}
	for _, p := range s.encryptedPeers() {
		allowed[p.Addr] = append(allowed[p.Addr], insideAddr(p.ID))
		for _, d := range devices {
			if key, ok := p.key(d.Epoch); ok && p.Addr.IsValid() {
				d.Peers[key.Key] = wireguard.Peer{Endpoint: netip.AddrPortFrom(p.Addr.Unmap(), key.Port), Allowed: allowed[p.Addr], Ranges: ranges[p.Addr]}
			}
		}
	}
	return devices
}

// allowedAddrs returns the containers' addresses that each node may send encrypted packets from.
func allowedAddrs(s State) map[netip.Addr][]netip.Addr {
	untunnelled := map[uint32]bool{}
	for _, n := range s.Networks {
		untunnelled[n.VNI] = n.encrypted() && !n.Mesh
	}
	out := map[netip.Addr][]netip.Addr{}
	for _, e := range s.Endpoints {
		if untunnelled[e.VNI] && e.Node.IsValid() {
			out[e.Node] = append(out[e.Node], e.Addr)
		}
	}
	return out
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
	if d.Addr.IsValid() {
		if err := k.Netlink.PutAddr(d.Name, d.Addr); err != nil {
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
