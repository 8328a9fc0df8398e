package object

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/link"
)

// Objects of DriverEBPF: entries of its maps, and its programs. The comment after each kind gives the type of its values.
type (
	Settings    struct{}                           // datapath.Settings
	Self        struct{}                           // datapath.Self
	OuterSource struct{}                           // datapath.Addr: the source of the tunnel's packets
	Subnet      struct{ Key datapath.SubnetKey }   // uint32: VNI
	Encrypted   struct{ VNI uint32 }               // uint32: datapath.EncryptedTunnel or EncryptedBare
	Cipher      struct{ Addr datapath.Addr }       // datapath.Cipher
	Inside      struct{ Addr datapath.Addr }       // datapath.Addr: the node with this address inside WireGuard
	Endpoint    struct{ Key datapath.EndpointKey } // datapath.Endpoint
	Range       struct{ Key datapath.RangeKey }    // datapath.Endpoint: the router
	Iface       struct{ Ifindex uint32 }           // datapath.Iface
	Peer        struct{ Addr datapath.Addr }       // PeerFlags
	OnLink      struct{ Addr datapath.Addr }       // datapath.OnLink
	Direct      struct{ Addr datapath.Addr }       // uint32: device
	Switches    struct{}                           // uint32
	Slot        struct{ Slot uint32 }              // Present
	Hook        struct{ Hook datapath.Hook }       // Present
	Scrubbed    struct{ Ifindex uint32 }           // Present
)

func (Settings) rank() rank { return rankSettings }
func (Settings) put(k *Kernel, v any) error {
	return k.EBPF.Settings.Put(0, v.(datapath.Settings))
}
func (Settings) remove(k *Kernel, _ any) error {
	return k.EBPF.Settings.Put(0, datapath.Settings{})
}
func (Settings) describe() (kind, name string) { return "settings", "data path settings" }

func (Self) rank() rank                    { return rankSelf }
func (Self) put(k *Kernel, v any) error    { return k.EBPF.Self.Put(0, v.(datapath.Self)) }
func (Self) remove(k *Kernel, _ any) error { return k.EBPF.Self.Put(0, datapath.Self{}) }
func (Self) describe() (kind, name string) {
	return "settings", "this node's MAC address in the tunnel"
}

func (OuterSource) rank() rank                    { return rankSelf }
func (OuterSource) put(k *Kernel, v any) error    { return k.EBPF.Source.Put(0, v.(datapath.Addr)) }
func (OuterSource) remove(k *Kernel, _ any) error { return k.EBPF.Source.Put(0, datapath.Addr{}) }
func (OuterSource) describe() (kind, name string) { return "settings", "source address of the tunnel" }

func (Subnet) rank() rank                      { return rankSubnet }
func (o Subnet) put(k *Kernel, v any) error    { return k.EBPF.Subnets.Put(o.Key, v.(uint32)) }
func (o Subnet) remove(k *Kernel, _ any) error { return k.EBPF.Subnets.Delete(o.Key) }
func (o Subnet) describe() (kind, name string) {
	return "subnet", "subnet of " + o.Key.Addr.Netip().String()
}

func (Encrypted) rank() rank { return rankEncrypted }
func (o Encrypted) put(k *Kernel, v any) error {
	return k.EBPF.Encrypted.Put(o.VNI, v.(uint32))
}
func (o Encrypted) remove(k *Kernel, _ any) error { return k.EBPF.Encrypted.Delete(o.VNI) }
func (o Encrypted) describe() (kind, name string) {
	return "encryption", fmt.Sprintf("encryption of network %d", o.VNI)
}

func (Cipher) rank() rank { return rankCipher }
func (o Cipher) put(k *Kernel, v any) error {
	return k.EBPF.Ciphers.Put(o.Addr, v.(datapath.Cipher))
}
func (o Cipher) remove(k *Kernel, _ any) error { return k.EBPF.Ciphers.Delete(o.Addr) }
func (o Cipher) describe() (kind, name string) {
	return "encryption", "WireGuard device for peer " + o.Addr.Netip().String()
}

func (Inside) rank() rank { return rankCipher }
func (o Inside) put(k *Kernel, v any) error {
	return k.EBPF.Inside.Put(o.Addr, v.(datapath.Addr))
}
func (o Inside) remove(k *Kernel, _ any) error { return k.EBPF.Inside.Delete(o.Addr) }
func (o Inside) describe() (kind, name string) {
	return "encryption", "tunnel address of a peer inside WireGuard " + o.Addr.Netip().String()
}

func (Endpoint) rank() rank { return rankEndpoint }
func (o Endpoint) put(k *Kernel, v any) error {
	return k.EBPF.Endpoints.Put(o.Key, v.(datapath.Endpoint))
}
func (o Endpoint) remove(k *Kernel, _ any) error { return k.EBPF.Endpoints.Delete(o.Key) }
func (o Endpoint) describe() (kind, name string) {
	return "endpoint", fmt.Sprintf("endpoint %s on network %d", o.Key.Addr.Netip(), o.Key.VNI)
}

func (Range) rank() rank { return rankEndpoint }
func (o Range) put(k *Kernel, v any) error {
	return k.EBPF.Ranges.Put(o.Key, v.(datapath.Endpoint))
}
func (o Range) remove(k *Kernel, _ any) error { return k.EBPF.Ranges.Delete(o.Key) }
func (o Range) describe() (kind, name string) {
	return "endpoint", fmt.Sprintf("range of %s on network %d", netip.AddrFrom16(o.Key.Addr).Unmap(), o.Key.VNI)
}

func (Iface) rank() rank { return rankIface }
func (o Iface) put(k *Kernel, v any) error {
	return k.EBPF.Ifaces.Put(o.Ifindex, v.(datapath.Iface))
}
func (o Iface) remove(k *Kernel, _ any) error { return k.EBPF.Ifaces.Delete(o.Ifindex) }
func (o Iface) describe() (kind, name string) {
	return "interface", fmt.Sprintf("interface rule of device %d", o.Ifindex)
}

// PeerFlags has datapath.PeerKnown, and further such flags.
type PeerFlags uint32

func (Peer) rank() rank                      { return rankPeer }
func (o Peer) put(k *Kernel, v any) error    { return k.EBPF.Peers.Put(o.Addr, uint32(v.(PeerFlags))) }
func (o Peer) remove(k *Kernel, _ any) error { return k.EBPF.Peers.Delete(o.Addr) }
func (o Peer) describe() (kind, name string) { return "peer", "peer " + o.Addr.Netip().String() }

func (OnLink) rank() rank { return rankOnLink }
func (o OnLink) put(k *Kernel, v any) error {
	return k.EBPF.OnLink.Put(o.Addr, v.(datapath.OnLink))
}
func (o OnLink) remove(k *Kernel, _ any) error {
	return errors.Join(k.EBPF.OnLink.Delete(o.Addr), k.EBPF.Answers.Delete(o.Addr))
}
func (o OnLink) describe() (kind, name string) {
	return "direct", "peer on the link " + o.Addr.Netip().String()
}

func (Direct) rank() rank                      { return rankDirect }
func (o Direct) put(k *Kernel, v any) error    { return k.EBPF.Direct.Put(o.Addr, v.(uint32)) }
func (o Direct) remove(k *Kernel, _ any) error { return k.EBPF.Direct.Delete(o.Addr) }
func (o Direct) describe() (kind, name string) {
	return "direct", "direct routing to peer " + o.Addr.Netip().String()
}

func (Scrubbed) rank() rank                      { return rankScrubbed }
func (o Scrubbed) put(k *Kernel, _ any) error    { return k.EBPF.Scrubbed.Put(o.Ifindex, 1) }
func (o Scrubbed) remove(k *Kernel, _ any) error { return k.EBPF.Scrubbed.Delete(o.Ifindex) }
func (o Scrubbed) describe() (kind, name string) {
	return "settings", fmt.Sprintf("scrubbing of packets from device %d", o.Ifindex)
}

func (Switches) rank() rank                    { return rankSwitches }
func (Switches) put(k *Kernel, v any) error    { return k.EBPF.Switches.Put(0, v.(uint32)) }
func (Switches) remove(k *Kernel, _ any) error { return k.EBPF.Switches.Put(0, 0) }
func (Switches) describe() (kind, name string) { return "settings", "data path switches" }

func (Slot) rank() rank                   { return rankSlot }
func (o Slot) put(k *Kernel, _ any) error { return k.EBPF.PutSlot(o.Slot) }
func (Slot) remove(*Kernel, any) error    { return nil } // see permanent
func (o Slot) describe() (kind, name string) {
	return "program", fmt.Sprintf("program %d in the program array", o.Slot)
}

func (Hook) rank() rank { return rankHook }
func (o Hook) describe() (kind, name string) {
	return "program", fmt.Sprintf("program %s on device %d", o.Hook.Program, o.Hook.Ifindex)
}

func (o Hook) side() link.Side {
	if o.Hook.Program.OnEgress() {
		return link.Egress
	}
	return link.Ingress
}

// put attaches the program with tcx, or as a clsact filter on kernels without tcx.
// The first attempt shows which of the two the kernel has.
func (o Hook) put(k *Kernel, _ any) error {
	if !k.clsact {
		err := k.EBPF.Attach(o.Hook)
		if !errors.Is(err, datapath.ErrNoTCX) {
			return err
		}
		k.clsact = true
	}
	err := k.Netlink.PutFilter(o.Hook.Ifindex, o.side(), string(o.Hook.Program), k.EBPF.FD(o.Hook.Program))
	switch {
	case errors.Is(err, link.ErrNoEgress) && o.Hook.Program == datapath.Egress: // it only serves the tunnel's shortcut
		k.log.Info("device has an ingress qdisc, sending without the tunnel's shortcut", "ifindex", o.Hook.Ifindex)
	case errors.Is(err, link.ErrNotFirst):
		k.log.Warn("another tc filter may keep packets from the data path", "error", err)
	default:
		return err
	}
	return nil
}

func (o Hook) remove(k *Kernel, _ any) error {
	if k.clsact {
		return k.Netlink.DeleteFilter(o.Hook.Ifindex, o.side(), string(o.Hook.Program))
	}
	return k.EBPF.Detach(o.Hook)
}

func (k *Kernel) readTables(current Set) error {
	return errors.Join(
		readTable(k.EBPF.Settings, func(_ uint32, v datapath.Settings) {
			if v.VXLANIfindex != 0 {
				current[Settings{}] = v
			}
		}),
		readTable(k.EBPF.Self, func(_ uint32, v datapath.Self) {
			if v != (datapath.Self{}) {
				current[Self{}] = v
			}
		}),
		readTable(k.EBPF.Source, func(_ uint32, a datapath.Addr) {
			if a != (datapath.Addr{}) {
				current[OuterSource{}] = a
			}
		}),
		readTable(k.EBPF.Subnets, func(key datapath.SubnetKey, vni uint32) { current[Subnet{key}] = vni }),
		readTable(k.EBPF.Encrypted, func(vni, how uint32) { current[Encrypted{vni}] = how }),
		readTable(k.EBPF.Ciphers, func(a datapath.Addr, c datapath.Cipher) { current[Cipher{a}] = c }),
		readTable(k.EBPF.Inside, func(a, node datapath.Addr) { current[Inside{a}] = node }),
		readTable(k.EBPF.Endpoints, func(key datapath.EndpointKey, e datapath.Endpoint) { current[Endpoint{key}] = e }),
		readTable(k.EBPF.Ranges, func(key datapath.RangeKey, e datapath.Endpoint) { current[Range{key}] = e }),
		readTable(k.EBPF.Ifaces, func(index uint32, i datapath.Iface) { current[Iface{index}] = i }),
		readTable(k.EBPF.OnLink, func(a datapath.Addr, on datapath.OnLink) { current[OnLink{a}] = on }),
		readTable(k.EBPF.Direct, func(a datapath.Addr, index uint32) { current[Direct{a}] = index }),
		readTable(k.EBPF.MTU, func(_ uint32, mtu uint32) {
			if mtu != 0 {
				current[TunnelMTU{}] = int(mtu)
			}
		}),
		readTable(k.EBPF.Switches, func(_ uint32, v uint32) {
			if v != 0 {
				current[Switches{}] = v
			}
		}),
		readTable(k.EBPF.Scrubbed, func(index, _ uint32) { current[Scrubbed{index}] = Present{} }),
		readTable(k.EBPF.Peers, func(a datapath.Addr, flags uint32) { current[Peer{a}] = PeerFlags(flags) }),
	)
}

func readTable[K, V comparable](t interface{ All() (map[K]V, error) }, each func(K, V)) error {
	all, err := t.All()
	for key, v := range all {
		each(key, v)
	}
	return err
}

func (k *Kernel) readSlots(current Set) error {
	slots, err := k.EBPF.Slots()
	for slot, ours := range slots {
		if ours {
			current[Slot{slot}] = Present{}
		}
	}
	return err
}

// readHooks reads which programs are attached. With clsact it looks at the devices
// with these indexes only.
func (k *Kernel) readHooks(current Set, ifindexes []int) error {
	if !k.clsact {
		hooks, err := k.EBPF.Attached()
		for h := range hooks {
			current[Hook{h}] = Present{}
		}
		return err
	}
	for _, index := range ifindexes {
		if err := errors.Join(k.readFilter(current, index, link.Ingress), k.readFilter(current, index, link.Egress)); err != nil {
			return err
		}
	}
	return nil
}

// readFilter reads which program is on a side of a device. A filter of an earlier process counts as missing, so that it is replaced by ours.
func (k *Kernel) readFilter(current Set, index int, side link.Side) error {
	name, id, err := k.Netlink.Filter(index, side)
	if err != nil || name == "" {
		return err
	}
	h := datapath.Hook{Program: datapath.Program(name), Ifindex: index}
	ours, err := k.EBPF.ID(h.Program)
	switch {
	case err != nil || ours != id:
	case Hook{h}.side() == side:
		current[Hook{h}] = Present{}
	case h.Program == datapath.Underlay: // only an ingress qdisc shows it on both sides, and put does without the other program there
		current[Hook{datapath.Hook{Program: datapath.Egress, Ifindex: index}}] = Present{}
	}
	return err
}
