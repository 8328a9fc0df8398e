package overlay

import (
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/meshd/meshd/overlay/link"
)

func (k *linuxKernel) ports() ([]port, error) {
	devices, err := k.netlink.Devices()
	return k.portsOf(devices), err
}

// portsOf returns the containers' interfaces among a node's devices, sorted by ID.
func (k *linuxKernel) portsOf(devices map[int]link.Device) []port {
	aliases := make(map[string]Attachment, len(devices))
	defer func() { k.aliases = aliases }()
	names := make(map[string]bool, len(devices))
	for _, d := range devices {
		names[d.Name] = true
	}
	var out []port
	for _, d := range devices {
		if !d.IsHost() {
			continue
		}
		a, ok := k.aliases[d.Alias]
		if !ok {
			a, ok = decodeAlias(d.Alias)
		}
		if ok {
			aliases[d.Alias] = a
			out = append(out, port{Attachment: a, ifindex: d.Index, unused: names[link.PeerName(a.ID)], nsid: d.NetNsID, filtered: k.filtered})
		}
	}
	slices.SortFunc(out, func(a, b port) int { return strings.Compare(a.ID, b.ID) })
	return out
}

func (k *linuxKernel) addPort(a Attachment, mtu int) error {
	v, err := vethOf(a, mtu)
	if err != nil {
		return err
	}
	if err := k.netlink.PutVeth(v); err != nil {
		return err
	}
	return k.netlink.Silence(a.ID, [6]byte(v.PeerMAC))
}

func (k *linuxKernel) enterPort(a Attachment, namespace *os.File, gateways []netip.Addr) error {
	return k.netlink.Enter(a.ID, namespace, a.Addrs, gateways)
}

func vethOf(a Attachment, mtu int) (link.Veth, error) {
	alias, err := encodeAlias(a)
	if err != nil {
		return link.Veth{}, err
	}
	mac, err := parseMAC(a.MAC)
	router := routerMAC()
	return link.Veth{
		ID: a.ID, MTU: mtu, HostMAC: net.HardwareAddr(router[:]), PeerMAC: net.HardwareAddr(mac[:]), Alias: alias,
	}, err
}

func (k *linuxKernel) removePort(id string) error { return k.netlink.DeleteDevice(link.HostName(id)) }

func (k *linuxKernel) namespace(nsid int) (*os.File, error) { return k.netlink.Namespace(nsid) }
