package overlay

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft/bridge"
	"github.com/meshd/meshd/overlay/object"
)

// WhyEBPF is the reason for which DriverAuto chooses DriverEBPF.
const WhyEBPF = "the kernel supports all of eBPF that is needed"

// Choose returns the driver for a mode on this kernel, and why it was chosen. It tests what the kernel supports,
// regardless of its version. The functions in others report missing kernel features that the node's other eBPF
// programs need.
func Choose(mode Driver, others ...func() error) (d Driver, why string, err error) {
	switch mode {
	case DriverEBPF:
		return mode, "set by --datapath", nil
	case DriverBridge:
		if err := CanForward(); err != nil {
			return "", "", fmt.Errorf("--datapath=%s: %w", mode, err)
		}
		return mode, "set by --datapath", nil
	case DriverAuto, "":
		lacks := CanRunPrograms()
		for _, other := range others {
			if lacks == nil {
				lacks = other()
			}
		}
		if lacks == nil {
			return DriverEBPF, WhyEBPF, nil
		}
		if err := CanForward(); err != nil {
			return "", "", fmt.Errorf("this kernel supports neither data path: %w", errors.Join(lacks, err))
		}
		return DriverBridge, "the kernel refuses eBPF: " + strings.ReplaceAll(lacks.Error(), "\n", "; "), nil
	}
	return "", "", fmt.Errorf("--datapath=%s: want %s, %s or %s", mode, DriverAuto, DriverEBPF, DriverBridge)
}

// BridgeInUse reports whether DriverBridge may carry this node's packets, as an earlier process left it.
func BridgeInUse() bool {
	_, _, exists, err := bridge.EdgeOf()
	return exists || err != nil
}

// CanForward reports what this kernel lacks for DriverBridge. It creates every kind of object that
// the driver uses, in a temporary network namespace.
func CanForward() error {
	return link.InTemporaryNamespace(func() error {
		netlink, err := link.Open()
		if err != nil {
			return err
		}
		defer netlink.Close()
		return tryBridge(&linuxKernel{Kernel: object.NewKernel(netlink, nil, false)})
	})
}

func tryBridge(k *linuxKernel) error {
	s := trialState()
	for _, o := range object.Diff(bridgeDevices(s, hostInfo{active: true}), nil, 0, object.LastDeviceRank) {
		if err := k.Do(o); err != nil {
			return err
		}
	}
	host, err := k.host(s, false)
	if err != nil {
		return err
	}
	host.active, host.marks = true, nodeMarks(nil).assign(nil, s.Peers)
	for _, o := range object.Diff(wantBridge(s, host), nil, object.LastDeviceRank+1, object.LastRank) {
		if err := k.Do(o); err != nil {
			return err
		}
	}
	return bridge.DeleteArrive()
}

// trialState returns a state that requires every kind of object. Its addresses are for documentation (RFC 5737).
func trialState() State {
	self, peer := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
	return State{
		Local: self, VXLANPort: defaultVXLANPort, Peers: []Peer{{ID: "peer", Addr: peer, Protection: ProtectionTrusted}},
		Networks: []Network{
			{ID: "mesh", VNI: 1, Mesh: true, Subnets: []netip.Prefix{netip.MustParsePrefix("198.51.100.0/25")}, Gateways: []netip.Addr{netip.MustParseAddr("198.51.100.1")}},
			{ID: "user", VNI: 2, Subnets: []netip.Prefix{netip.MustParsePrefix("198.51.100.128/25")}},
		},
		Endpoints: []Endpoint{{VNI: 2, Addr: netip.MustParseAddr("198.51.100.130"), Node: peer}},
	}
}

// devices returns the objects that must exist before anything can refer to them.
func (d Driver) devices(s State, host hostInfo) object.Set {
	if d == DriverBridge {
		return bridgeDevices(s, host)
	}
	return commonDevices(s, host)
}

// rest returns all other objects that the state requires on this host.
func (d Driver) rest(s State, host hostInfo) object.Set {
	if d == DriverBridge {
		return wantEgress(wantBridge(s, host), s, host, d)
	}
	return wantEgress(wantEBPF(s, host), s, host, d)
}

// port returns the objects that one container needs for its packets to be forwarded.
func (d Driver) port(s State, p port) object.Set {
	w := object.Set{}
	if d == DriverBridge {
		wantBridgePort(w, s, p)
	} else {
		wantEBPFPort(w, s, p)
	}
	return w
}
