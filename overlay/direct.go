package overlay

import (
	"errors"
	"log/slog"
	"maps"
	"net/netip"
	"time"

	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/object"
	"github.com/meshd/meshd/overlay/probe"
)

// directRouting probes which peers receive direct frames. The eBPF programs answer probes, and
// the kernel keeps the result while meshd does not run.
type directRouting struct {
	// probes are those to send.
	probes []probe.Direct
	health map[netip.Addr]probe.Health
	// left is the number of probes until the peers' MAC addresses are read again. A peer that stops answering resets it to zero.
	left int
}

// rereadMACs is the number of probes between two reads of the MAC addresses.
const rereadMACs = 4

// check evaluates the answers to the previous probes, and sends new ones. It reports whether the
// objects in the kernel have to change.
func (d *directRouting) check(k kernel, log *slog.Logger) (changed bool, err error) {
	if len(d.probes) == 0 {
		return false, nil
	}
	health := make(map[netip.Addr]probe.Health, len(d.probes))
	for _, p := range d.probes {
		before := d.health[p.Peer]
		answer, err := k.probeAnswer(p.Peer)
		if err != nil {
			return false, err
		}
		now := before.Next(answer)
		if before.Direct && !now.Answered(before) {
			d.left = 0
		}
		health[p.Peer] = now
		if now.Direct != before.Direct {
			changed = true
			log.Info("direct routing to a peer changed", "peer", p.Peer, "direct", now.Direct)
		}
	}
	d.health = health
	reread := d.left == 0
	if d.left--; reread {
		d.left = rereadMACs - 1
	}
	newMACs, err := k.sendProbes(d.probes, reread)
	return changed || newMACs, err
}

// adopt takes over the peers that a previous process sent direct frames to. If enabled is false it
// returns the changes that end this, before the peers stop accepting such frames.
func (d *directRouting) adopt(current object.Set, enabled bool) []object.Op {
	d.health = map[netip.Addr]probe.Health{}
	var removals []object.Op
	for obj := range current {
		o, ok := obj.(object.Direct)
		switch {
		case ok && enabled:
			d.health[o.Addr.Netip()] = probe.Health{Direct: true}
		case ok:
			removals = append(removals, object.Op{Object: obj, Remove: true})
		}
	}
	return removals
}

// sendProbes sends frames past the node's packet filter, as the programs do. For a peer
// whose MAC address is unknown it makes the kernel resolve the address instead.
func (k *linuxKernel) sendProbes(probes []probe.Direct, reread bool) (changed bool, err error) {
	if reread || len(k.probed) < len(probes) {
		var peers []link.Neighbour
		for _, p := range probes {
			peers = append(peers, link.Neighbour{Ifindex: p.Ifindex, Addr: p.Peer})
		}
		if k.probed, err = k.Netlink.KnownNeighbours(peers...); err != nil {
			return false, err
		}
	}
	before := maps.Clone(k.macs)
	var errs []error
	for _, p := range probes {
		n := link.Neighbour{Ifindex: p.Ifindex, Addr: p.Peer}
		mac, known := k.probed[n]
		if !known {
			errs = append(errs, k.Netlink.Resolve(n))
			continue
		}
		k.learnMAC(n, mac)
		errs = append(errs, k.Netlink.SendFrame(p.Ifindex, p.Frame(mac)))
	}
	return !maps.Equal(before, k.macs), errors.Join(errs...)
}

func (k *linuxKernel) probeAnswer(peer netip.Addr) (time.Duration, error) {
	if k.EBPF == nil {
		return 0, nil // DriverBridge sends no probes
	}
	at, err := k.EBPF.LastAnswer(datapath.AddrOf(peer))
	return time.Duration(at), err
}
