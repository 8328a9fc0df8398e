package overlay

import (
	"errors"
	"maps"
	"net/netip"

	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft/bridge"
	"github.com/meshd/meshd/overlay/nft/firewall"
	"github.com/meshd/meshd/overlay/wireguard"
)

// linuxKernel reads and changes this node's kernel.
type linuxKernel struct {
	cfg     Config
	netlink *link.Netlink
	// ebpf is nil with DriverBridge.
	ebpf *datapath.Datapath
	// wireguard is nil until the first WireGuard device is needed.
	wireguard *wireguard.Client
	// dropped counts what replaced rules of DriverBridge have dropped, by reason.
	dropped map[string]uint64
	// clsact says that programs are attached as clsact filters, since the kernel has no tcx.
	clsact bool
	// filtered says that packets pass the stages of network policy, or are about to.
	filtered bool
	// leftovers says that there may be objects of DriverBridge or of Exits. It is always true with that driver.
	leftovers bool
	// exits is what this process has last written to nft.EgressTable.
	exits encodedExits

	// The rest is remembered from the last complete reading, since it takes long or is needed between readings.

	// rules are the objects that readRules returned, and generation is that of the rules then.
	rules      objects
	generation uint32
	// closed are the chains of the host's firewall that drop by default what the overlay needs.
	closed map[firewall.Opening]firewall.Passes
	// owned are such chains that we cannot change, and that a warning has been logged for.
	owned map[firewall.Opening]firewall.Passes
	// ipsec says that the host has IPsec policies for outgoing packets.
	ipsec bool
	// output says that the kernel supports nft.PutOutput. It is known once there are such policies.
	output bool
	// aliases are the decoded aliases of containers' interfaces.
	aliases map[string]Attachment
	// outside are the indexes of the devices with the address local, and then of those with a default route. addressed are those with any
	// address that others can reach.
	local              netip.Addr
	outside, addressed []int
	// source is local if the machine has that address.
	source netip.Addr
	// forwarding is what iptables does with forwarded packets, by whether they are of IPv6.
	forwarding map[bool]firewall.Forwarding
	// paths are the routes to peers.
	paths map[netip.Addr]link.Path
	// macs are the MAC addresses of peers with an IPv6 address.
	macs map[netip.Addr]datapath.MAC
	// probed are the MAC addresses that probes are sent to.
	probed map[link.Neighbour][6]byte
}

func openKernel(cfg Config) (*linuxKernel, error) {
	netlink, err := link.Open()
	if err != nil {
		return nil, err
	}
	k := &linuxKernel{cfg: cfg, netlink: netlink, dropped: map[string]uint64{}, clsact: cfg.NoTCX, leftovers: true}
	if cfg.Driver == DriverBridge {
		return k, nil
	}
	if err := k.loadPrograms(); err != nil {
		netlink.Close()
		return nil, err
	}
	return k, nil
}

func (k *linuxKernel) loadPrograms() (err error) {
	if err := datapath.Mount(bpfDir(k.cfg.RunDir)); err != nil {
		return err
	}
	if k.ebpf, err = datapath.Load(bpfDir(k.cfg.RunDir)); err != nil {
		return err
	}
	if k.filtered, err = k.ebpf.PolicyRequired(); err != nil {
		return errors.Join(err, k.ebpf.Close())
	}
	return nil
}

// removePrograms removes the programs and maps that DriverEBPF left, if this is the other driver. The kernel frees them when nothing refers to them.
func (k *linuxKernel) removePrograms() error {
	if k.ebpf != nil {
		return nil
	}
	if err := datapath.Forget(bpfDir(k.cfg.RunDir)); err != nil {
		return err
	}
	devices, err := k.netlink.Devices()
	if err != nil {
		return err
	}
	for index := range devices {
		for _, side := range []link.Side{link.Ingress, link.Egress} {
			name, _, err := k.netlink.Filter(index, side)
			if err == nil && name != "" {
				err = k.netlink.DeleteFilter(index, side)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func (k *linuxKernel) close() error {
	k.netlink.Close()
	var errs []error
	if k.wireguard != nil {
		errs = append(errs, k.wireguard.Close())
	}
	if k.ebpf != nil {
		errs = append(errs, k.ebpf.Close())
	}
	return errors.Join(errs...)
}

func (k *linuxKernel) capacities() map[string]int {
	if k.ebpf == nil {
		return nil
	}
	return k.ebpf.Capacities()
}

func (k *linuxKernel) answerQueries(program int) error { return k.ebpf.AnswerQueries(program) }

func (k *linuxKernel) drops() (map[string]uint64, error) {
	if k.ebpf == nil {
		return k.edgeDrops()
	}
	return k.ebpf.Drops()
}

// edgeDrops returns what the rules of DriverBridge have dropped, by reason.
func (k *linuxKernel) edgeDrops() (map[string]uint64, error) {
	_, counted, _, err := bridge.EdgeOf()
	out := maps.Clone(k.dropped)
	for reason, n := range counted {
		out[reason] += n
	}
	return out, err
}

func (k *linuxKernel) routeTo(to netip.Addr) (link.Way, error) { return k.netlink.WayTo(to) }

// readFirewall reads the host's firewall, and logs once which chains only the host's own tools can open.
func (k *linuxKernel) readFirewall() (firewall.Defaults, error) {
	found, err := firewall.Read()
	if err != nil {
		return found, err
	}
	for place := range found.Owned {
		if _, known := k.owned[place]; !known {
			k.cfg.Logger.Warn("host firewall drops packets that containers need, and its rules cannot be changed", "chain", place, "remedy", "meshctl doctor")
		}
	}
	k.closed, k.owned = found.Closed, found.Owned
	return found, nil
}
