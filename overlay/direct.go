package overlay

import (
	"log/slog"
	"net/netip"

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
func (d *directRouting) adopt(current objects, enabled bool) []op {
	d.health = map[netip.Addr]probe.Health{}
	var removals []op
	for object := range current {
		o, ok := object.(directObject)
		switch {
		case ok && enabled:
			d.health[o.addr.Netip()] = probe.Health{Direct: true}
		case ok:
			removals = append(removals, op{object: object, remove: true})
		}
	}
	return removals
}
