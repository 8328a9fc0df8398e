package overlay

import (
	"errors"
	"fmt"

	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/link"
)

// Objects of DriverEBPF: entries of its maps, and its programs. The comment after each kind gives the type of its values.
type (
	settingsObject  struct{}                           // datapath.Settings
	selfObject      struct{}                           // datapath.Self
	outerObject     struct{}                           // datapath.Addr: the source of the tunnel's packets
	subnetObject    struct{ key datapath.SubnetKey }   // uint32: VNI
	encryptedObject struct{ vni uint32 }               // uint32: datapath.EncryptedTunnel or EncryptedBare
	cipherObject    struct{ addr datapath.Addr }       // datapath.Cipher
	insideObject    struct{ addr datapath.Addr }       // datapath.Addr: the node with this address inside WireGuard
	endpointObject  struct{ key datapath.EndpointKey } // datapath.Endpoint
	ifaceObject     struct{ ifindex uint32 }           // datapath.Iface
	peerObject      struct{ addr datapath.Addr }       // present
	onLinkObject    struct{ addr datapath.Addr }       // datapath.OnLink
	directObject    struct{ addr datapath.Addr }       // uint32: device
	switchesObject  struct{}                           // uint32
	slotObject      struct{ slot uint32 }              // present
	hookObject      struct{ hook datapath.Hook }       // present
)

func (settingsObject) rank() rank { return rankSettings }
func (settingsObject) put(k *linuxKernel, v any) error {
	return k.ebpf.Settings.Put(0, v.(datapath.Settings))
}
func (settingsObject) remove(k *linuxKernel, _ any) error {
	return k.ebpf.Settings.Put(0, datapath.Settings{})
}
func (settingsObject) describe() (kind, name string) { return "settings", "data path settings" }

func (selfObject) rank() rank                         { return rankSelf }
func (selfObject) put(k *linuxKernel, v any) error    { return k.ebpf.Self.Put(0, v.(datapath.Self)) }
func (selfObject) remove(k *linuxKernel, _ any) error { return k.ebpf.Self.Put(0, datapath.Self{}) }
func (selfObject) describe() (kind, name string) {
	return "settings", "this node's MAC address in the tunnel"
}

func (outerObject) rank() rank                         { return rankSelf }
func (outerObject) put(k *linuxKernel, v any) error    { return k.ebpf.Source.Put(0, v.(datapath.Addr)) }
func (outerObject) remove(k *linuxKernel, _ any) error { return k.ebpf.Source.Put(0, datapath.Addr{}) }
func (outerObject) describe() (kind, name string)      { return "settings", "source address of the tunnel" }

func (subnetObject) rank() rank                           { return rankSubnet }
func (o subnetObject) put(k *linuxKernel, v any) error    { return k.ebpf.Subnets.Put(o.key, v.(uint32)) }
func (o subnetObject) remove(k *linuxKernel, _ any) error { return k.ebpf.Subnets.Delete(o.key) }
func (o subnetObject) describe() (kind, name string) {
	return "subnet", "subnet of " + o.key.Addr.Netip().String()
}

func (encryptedObject) rank() rank { return rankEncrypted }
func (o encryptedObject) put(k *linuxKernel, v any) error {
	return k.ebpf.Encrypted.Put(o.vni, v.(uint32))
}
func (o encryptedObject) remove(k *linuxKernel, _ any) error { return k.ebpf.Encrypted.Delete(o.vni) }
func (o encryptedObject) describe() (kind, name string) {
	return "encryption", fmt.Sprintf("encryption of network %d", o.vni)
}

func (cipherObject) rank() rank { return rankCipher }
func (o cipherObject) put(k *linuxKernel, v any) error {
	return k.ebpf.Ciphers.Put(o.addr, v.(datapath.Cipher))
}
func (o cipherObject) remove(k *linuxKernel, _ any) error { return k.ebpf.Ciphers.Delete(o.addr) }
func (o cipherObject) describe() (kind, name string) {
	return "encryption", "WireGuard device for peer " + o.addr.Netip().String()
}

func (insideObject) rank() rank { return rankCipher }
func (o insideObject) put(k *linuxKernel, v any) error {
	return k.ebpf.Inside.Put(o.addr, v.(datapath.Addr))
}
func (o insideObject) remove(k *linuxKernel, _ any) error { return k.ebpf.Inside.Delete(o.addr) }
func (o insideObject) describe() (kind, name string) {
	return "encryption", "tunnel address of a peer inside WireGuard " + o.addr.Netip().String()
}

func (endpointObject) rank() rank { return rankEndpoint }
func (o endpointObject) put(k *linuxKernel, v any) error {
	return k.ebpf.Endpoints.Put(o.key, v.(datapath.Endpoint))
}
func (o endpointObject) remove(k *linuxKernel, _ any) error { return k.ebpf.Endpoints.Delete(o.key) }
func (o endpointObject) describe() (kind, name string) {
	return "endpoint", fmt.Sprintf("endpoint %s on network %d", o.key.Addr.Netip(), o.key.VNI)
}

func (ifaceObject) rank() rank { return rankIface }
func (o ifaceObject) put(k *linuxKernel, v any) error {
	return k.ebpf.Ifaces.Put(o.ifindex, v.(datapath.Iface))
}
func (o ifaceObject) remove(k *linuxKernel, _ any) error { return k.ebpf.Ifaces.Delete(o.ifindex) }
func (o ifaceObject) describe() (kind, name string) {
	return "interface", fmt.Sprintf("interface rule of device %d", o.ifindex)
}

func (peerObject) rank() rank                           { return rankPeer }
func (o peerObject) put(k *linuxKernel, _ any) error    { return k.ebpf.Peers.Put(o.addr, 1) }
func (o peerObject) remove(k *linuxKernel, _ any) error { return k.ebpf.Peers.Delete(o.addr) }
func (o peerObject) describe() (kind, name string)      { return "peer", "peer " + o.addr.Netip().String() }

func (onLinkObject) rank() rank { return rankOnLink }
func (o onLinkObject) put(k *linuxKernel, v any) error {
	return k.ebpf.OnLink.Put(o.addr, v.(datapath.OnLink))
}
func (o onLinkObject) remove(k *linuxKernel, _ any) error {
	return errors.Join(k.ebpf.OnLink.Delete(o.addr), k.ebpf.Answers.Delete(o.addr))
}
func (o onLinkObject) describe() (kind, name string) {
	return "direct", "peer on the link " + o.addr.Netip().String()
}

func (directObject) rank() rank                           { return rankDirect }
func (o directObject) put(k *linuxKernel, v any) error    { return k.ebpf.Direct.Put(o.addr, v.(uint32)) }
func (o directObject) remove(k *linuxKernel, _ any) error { return k.ebpf.Direct.Delete(o.addr) }
func (o directObject) describe() (kind, name string) {
	return "direct", "direct routing to peer " + o.addr.Netip().String()
}

func (switchesObject) rank() rank                         { return rankSwitches }
func (switchesObject) put(k *linuxKernel, v any) error    { return k.ebpf.Switches.Put(0, v.(uint32)) }
func (switchesObject) remove(k *linuxKernel, _ any) error { return k.ebpf.Switches.Put(0, 0) }
func (switchesObject) describe() (kind, name string)      { return "settings", "data path switches" }

func (slotObject) rank() rank                        { return rankSlot }
func (o slotObject) put(k *linuxKernel, _ any) error { return k.ebpf.PutSlot(o.slot) }
func (slotObject) remove(*linuxKernel, any) error    { return nil } // see permanent
func (o slotObject) describe() (kind, name string) {
	return "program", fmt.Sprintf("program %d in the program array", o.slot)
}

func (hookObject) rank() rank { return rankHook }
func (o hookObject) describe() (kind, name string) {
	return "program", fmt.Sprintf("program %s on device %d", o.hook.Program, o.hook.Ifindex)
}

func (o hookObject) side() link.Side {
	if o.hook.Program.OnEgress() {
		return link.Egress
	}
	return link.Ingress
}

// put attaches the program with tcx, or as a clsact filter on kernels without tcx.
// The first attempt shows which of the two the kernel has.
func (o hookObject) put(k *linuxKernel, _ any) error {
	if !k.clsact {
		err := k.ebpf.Attach(o.hook)
		if !errors.Is(err, datapath.ErrNoTCX) {
			return err
		}
		k.clsact = true
	}
	return k.netlink.PutFilter(o.hook.Ifindex, o.side(), string(o.hook.Program), k.ebpf.FD(o.hook.Program))
}

func (o hookObject) remove(k *linuxKernel, _ any) error {
	if k.clsact {
		return k.netlink.DeleteFilter(o.hook.Ifindex, o.side())
	}
	return k.ebpf.Detach(o.hook)
}

func (k *linuxKernel) readTables(current objects) error {
	return errors.Join(
		readTable(k.ebpf.Settings, func(_ uint32, v datapath.Settings) {
			if v.VXLANIfindex != 0 {
				current[settingsObject{}] = v
			}
		}),
		readTable(k.ebpf.Self, func(_ uint32, v datapath.Self) {
			if v != (datapath.Self{}) {
				current[selfObject{}] = v
			}
		}),
		readTable(k.ebpf.Source, func(_ uint32, a datapath.Addr) {
			if a != (datapath.Addr{}) {
				current[outerObject{}] = a
			}
		}),
		readTable(k.ebpf.Subnets, func(key datapath.SubnetKey, vni uint32) { current[subnetObject{key}] = vni }),
		readTable(k.ebpf.Encrypted, func(vni, how uint32) { current[encryptedObject{vni}] = how }),
		readTable(k.ebpf.Ciphers, func(a datapath.Addr, c datapath.Cipher) { current[cipherObject{a}] = c }),
		readTable(k.ebpf.Inside, func(a, node datapath.Addr) { current[insideObject{a}] = node }),
		readTable(k.ebpf.Endpoints, func(key datapath.EndpointKey, e datapath.Endpoint) { current[endpointObject{key}] = e }),
		readTable(k.ebpf.Ranges, func(key datapath.RangeKey, e datapath.Endpoint) { current[rangeObject{key}] = e }),
		readTable(k.ebpf.Ifaces, func(index uint32, i datapath.Iface) { current[ifaceObject{index}] = i }),
		readTable(k.ebpf.OnLink, func(a datapath.Addr, on datapath.OnLink) { current[onLinkObject{a}] = on }),
		readTable(k.ebpf.Direct, func(a datapath.Addr, index uint32) { current[directObject{a}] = index }),
		readTable(k.ebpf.MTU, func(_ uint32, mtu uint32) {
			if mtu != 0 {
				current[tunnelMTUObject{}] = int(mtu)
			}
		}),
		readTable(k.ebpf.Switches, func(_ uint32, v uint32) {
			if v != 0 {
				current[switchesObject{}] = v
			}
		}),
		readTable(k.ebpf.Peers, func(a datapath.Addr, _ uint32) { current[peerObject{a}] = present{} }),
	)
}

func readTable[K, V comparable](t interface{ All() (map[K]V, error) }, each func(K, V)) error {
	all, err := t.All()
	for key, v := range all {
		each(key, v)
	}
	return err
}

func (k *linuxKernel) readSlots(current objects) error {
	slots, err := k.ebpf.Slots()
	for slot, ours := range slots {
		if ours {
			current[slotObject{slot}] = present{}
		}
	}
	return err
}

// readHooks reads which programs are attached. With clsact it looks at the devices
// with these indexes only.
func (k *linuxKernel) readHooks(current objects, ifindexes []int) error {
	if !k.clsact {
		hooks, err := k.ebpf.Attached()
		for h := range hooks {
			current[hookObject{h}] = present{}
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
func (k *linuxKernel) readFilter(current objects, index int, side link.Side) error {
	name, id, err := k.netlink.Filter(index, side)
	if err != nil || name == "" {
		return err
	}
	h := datapath.Hook{Program: datapath.Program(name), Ifindex: index}
	ours, err := k.ebpf.ID(h.Program)
	if err == nil && ours == id {
		current[hookObject{h}] = present{}
	}
	return err
}
