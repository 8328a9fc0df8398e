package overlay

import (
	"errors"
	"net/netip"
	"os"
	"time"

	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft/firewall"
	"github.com/meshd/meshd/overlay/object"
	"github.com/meshd/meshd/overlay/probe"
	"github.com/meshd/meshd/overlay/wireguard"
)

// kernel reads and changes the node. Tests replace it.
type kernel interface {
	// host reads what the objects depend on. Unless fresh, it may return remembered routes to peers.
	host(s State, fresh bool) (hostInfo, error)
	// ports reads the containers' interfaces only.
	ports() ([]port, error)
	// read reads all objects. It also updates host.closed and host.deciding, which come from the same listing of rules.
	read(host *hostInfo) (object.Set, error)
	// Do makes one change.
	Do(object.Op) error
	// addPort creates a container's interface, or keeps an existing one.
	addPort(a Attachment, mtu int) error
	// enterPort moves an interface that addPort has created into a container, and configures it
	// as the engine does, with default routes through gateways.
	enterPort(a Attachment, namespace *os.File, gateways []netip.Addr) error
	// removePort removes a container's interface. A missing interface is no error.
	removePort(id string) error
	// namespace opens the network namespace with the node's number nsid, or returns nil if no process is in it.
	namespace(nsid int) (*os.File, error)
	// putWireGuard creates or configures a WireGuard device, and returns the state of its peers.
	putWireGuard(d wireguard.Device, mtu int) (wgDevice, error)
	removeWireGuard(name string) error
	// Drops counts dropped packets by reason.
	Drops() (map[string]uint64, error)
	// sendProbes sends a probe to each peer. It uses the cached MAC addresses unless it is asked to read them again, and reports whether
	// one has changed.
	sendProbes(probes []probe.Direct, reread bool) (changed bool, err error)
	// probeAnswer returns the time of a peer's newest answer, by the monotonic clock, or zero.
	probeAnswer(peer netip.Addr) (time.Duration, error)
	close() error
}

// linuxKernel reads and changes this node's kernel.
type linuxKernel struct {
	*object.Kernel
	cfg Config
	// wireguard is nil until the first WireGuard device is needed.
	wireguard *wireguard.Client
	// filtered says that packets pass the stages of network policy, or are about to.
	filtered bool
	// redirect says that the kernel supports firewall.PutRedirect. It is nil until that was tried.
	redirect *bool

	// The rest is remembered from the last complete reading, since it takes long or is needed between readings.

	// ipsec are the host's IPsec policies, and effects says to which packets they may apply.
	ipsec   []link.IPsecPolicy
	effects ipsecEffects
	// output says that the kernel supports nft.PutOutput. It is known once a policy may apply to responses.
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
	if err := netlink.FollowDevices(); err != nil {
		netlink.Close()
		return nil, err
	}
	k := &linuxKernel{cfg: cfg, Kernel: object.NewKernel(netlink, cfg.Logger, cfg.NoTCX)}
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
	if k.EBPF, err = datapath.Load(bpfDir(k.cfg.RunDir)); err != nil {
		return err
	}
	if k.filtered, err = k.EBPF.PolicyRequired(); err != nil {
		return errors.Join(err, k.EBPF.Close())
	}
	return nil
}

// removePrograms removes the programs and maps that DriverEBPF left, if this is the other driver. The kernel frees them when nothing refers to them.
func (k *linuxKernel) removePrograms() error {
	if k.EBPF != nil {
		return nil
	}
	if err := datapath.Forget(bpfDir(k.cfg.RunDir)); err != nil {
		return err
	}
	devices, err := k.Netlink.Devices()
	if err != nil {
		return err
	}
	for index := range devices {
		for _, side := range []link.Side{link.Ingress, link.Egress} {
			name, _, err := k.Netlink.Filter(index, side)
			if err == nil && name != "" {
				err = k.Netlink.DeleteFilter(index, side, name)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func (k *linuxKernel) close() error {
	k.Netlink.Close()
	var errs []error
	if k.wireguard != nil {
		errs = append(errs, k.wireguard.Close())
	}
	if k.EBPF != nil {
		errs = append(errs, k.EBPF.Close())
	}
	return errors.Join(errs...)
}

func (k *linuxKernel) capacities() map[string]int {
	if k.EBPF == nil {
		return nil
	}
	return k.EBPF.Capacities()
}

func (k *linuxKernel) answerQueries(program int) error { return k.EBPF.AnswerQueries(program) }

func (k *linuxKernel) routeTo(to netip.Addr) (link.Way, error) { return k.Netlink.WayTo(to) }
