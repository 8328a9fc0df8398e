package overlay

import (
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/object"
	"github.com/meshd/meshd/overlay/wireguard"
)

// Repairs counts what was repaired in the kernel after another program had
// changed it, by kind of object, since this process started.
func (o *Overlay) Repairs() map[string]uint64 { return o.repairs.Counts() }

// Drops counts the packets that the data path dropped, by reason, since its
// maps were created; see datapath/drops.go for the reasons.
func (o *Overlay) Drops() (map[string]uint64, error) {
	drops, err := o.kernel.Drops()
	if err == nil && o.cfg.Relay != nil {
		for reason, n := range o.cfg.Relay.Drops() {
			drops[reason] += n
		}
	}
	return drops, err
}

// Differences compares the kernel with a state and changes neither.
func (o *Overlay) Differences(s State) ([]Difference, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	s = o.pairs.resolve(o.cfg.complete(s))
	host, err := o.host(s, true)
	if err != nil {
		return nil, err
	}
	host.active = !s.empty()
	current, err := o.kernel.read(&host)
	if err != nil {
		return nil, err
	}
	host.marks = o.marks.assign(current, s.Peers)
	s.Exits.bind(host.ports, current, o.formerEgress)
	ops := append(object.Diff(o.cfg.Driver.devices(s, host), current, 0, object.LastDeviceRank),
		object.Diff(o.cfg.Driver.rest(s, host), current, object.LastDeviceRank+1, object.LastRank)...)
	out := make([]Difference, 0, len(ops))
	for _, op := range ops {
		out = append(out, differenceOf(op, current))
	}
	slices.SortFunc(out, func(a, b Difference) int { return strings.Compare(a.What, b.What) })
	return out, nil
}

// Fill says how full a map of the data path is.
type Fill struct{ Entries, Capacity int }

// Fill returns how full the maps are that grow with the swarm, by name.
func (o *Overlay) Fill() map[string]Fill {
	o.mu.Lock()
	defer o.mu.Unlock()
	k, ok := o.kernel.(interface{ capacities() map[string]int })
	if !ok {
		return nil
	}
	out := map[string]Fill{}
	for name, capacity := range k.capacities() {
		out[name] = Fill{Capacity: capacity}
	}
	for obj := range o.current {
		if f, ok := out[mapOf(obj)]; ok {
			f.Entries++
			out[mapOf(obj)] = f
		}
	}
	return out
}

// mapOf returns the name of the map that an object is an entry of, or "" if that map cannot become full.
func mapOf(o object.Key) string {
	switch o.(type) {
	case object.Endpoint:
		return "endpoints"
	case object.Subnet:
		return "subnets"
	case object.Iface:
		return "ifaces"
	case object.Peer:
		return "peers"
	default:
		return ""
	}
}

// Transports counts the peers by how packets to them travel on networks without a transport of their own. TransportWireGuard also
// counts those that only encrypted networks lead to.
func (o *Overlay) Transports() map[Transport]int {
	o.mu.Lock()
	defer o.mu.Unlock()
	s := o.desired()
	out := map[Transport]int{TransportVXLAN: 0, TransportDirect: 0, TransportWireGuard: 0}
	for _, p := range s.Peers {
		switch {
		case p.pair.Encrypts:
		case o.current[object.Direct{Addr: datapath.AddrOf(p.Addr)}] != nil:
			out[TransportDirect]++
		default:
			out[TransportVXLAN]++
		}
	}
	host := o.encryption.lastHost()
	for _, p := range s.encryptedPeers() {
		if host.deviceTo(p) != 0 {
			out[TransportWireGuard]++
		}
	}
	return out
}

// AcceptsPlain reports whether this node accepts the plain tunnel from any peer.
func (o *Overlay) AcceptsPlain() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.ContainsFunc(o.desired().Peers, func(p Peer) bool { return !p.pair.sealed() })
}

// TunnelLimit returns the largest packet in bytes that the tunnel takes to every peer, or
// zero if the kernel fragments larger ones. Over IPv6 it does not: it only fragments what
// a socket of its own sent (ip6_fragment).
func (o *Overlay) TunnelLimit() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.tunnelLimit
}

// Keys returns this node's public keys for its peers, and a channel that is closed when
// there are newer ones.
func (o *Overlay) Keys() ([]wireguard.PublicKey, <-chan struct{}) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.encryption.announced(), o.encryption.changed
}

// EncryptedPeer is the state of WireGuard between this node and a peer that needs it.
type EncryptedPeer struct {
	ID   string
	Addr netip.Addr
	Down bool
	// Pending says that all packets to the peer should be encrypted, and are not yet.
	Pending bool
	// Epoch is the epoch of the keys that packets to the peer are encrypted with. It is valid if Keyed is set.
	Epoch uint64
	Keyed bool
	wireguard.Status
}

// Unreached reports whether the peer should be reachable through WireGuard and is not.
func (p EncryptedPeer) Unreached(now time.Time) bool {
	return !p.Down && !(p.Keyed && !p.Silent(now))
}

// EncryptedPeers returns the peers as of the last reconcile.
func (o *Overlay) EncryptedPeers() []EncryptedPeer {
	o.mu.Lock()
	defer o.mu.Unlock()
	s := o.desired()
	host := o.encryption.lastHost()
	var out []EncryptedPeer
	for _, p := range s.encryptedPeers() {
		out = append(out, host.describe(p))
	}
	return out
}

func (h hostInfo) describe(p Peer) EncryptedPeer {
	e := EncryptedPeer{ID: p.ID, Addr: p.Addr, Down: p.Down, Pending: p.Protection == ProtectionEncrypted && !p.pair.Encrypts}
	used := h.deviceTo(p)
	for _, own := range h.keys {
		device := h.wireguard[wireguard.DeviceName(own.Epoch)]
		if key, common := p.key(own.Epoch); common && used != 0 && device.ifindex == used {
			e.Epoch, e.Keyed, e.Status = own.Epoch, true, device.peers[key.Key]
		}
	}
	return e
}

// WireGuardPort returns the first of the two ports that this node has last used, also before a restart. It is zero without keys.
func (o *Overlay) WireGuardPort() uint16 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.encryption.ring.Port()
}
