package overlay

import (
	"errors"
	"maps"
	"net/netip"
	"time"

	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/probe"
)

// sendProbes sends frames past the node's packet filter, as the programs do. For a peer
// whose MAC address is unknown it makes the kernel resolve the address instead.
func (k *linuxKernel) sendProbes(probes []probe.Direct, reread bool) (changed bool, err error) {
	if reread || len(k.probed) < len(probes) {
		var peers []link.Neighbour
		for _, p := range probes {
			peers = append(peers, link.Neighbour{Ifindex: p.Ifindex, Addr: p.Peer})
		}
		if k.probed, err = k.netlink.KnownNeighbours(peers...); err != nil {
			return false, err
		}
	}
	before := maps.Clone(k.macs)
	var errs []error
	for _, p := range probes {
		n := link.Neighbour{Ifindex: p.Ifindex, Addr: p.Peer}
		mac, known := k.probed[n]
		if !known {
			errs = append(errs, k.netlink.Resolve(n))
			continue
		}
		k.learnMAC(n, mac)
		errs = append(errs, k.netlink.SendFrame(p.Ifindex, p.Frame(mac)))
	}
	return !maps.Equal(before, k.macs), errors.Join(errs...)
}

func (k *linuxKernel) probeAnswer(peer netip.Addr) (time.Duration, error) {
	if k.ebpf == nil {
		return 0, nil // DriverBridge sends no probes
	}
	at, err := k.ebpf.LastAnswer(datapath.AddrOf(peer))
	return time.Duration(at), err
}
