package ebpf

import (
	"encoding/binary"
	"math/rand/v2"

	"github.com/meshd/meshd/internal/conntable"
)

// This file has the probes that an entry node sends under pressure. Usually the backend's node finds stale connections, see
// conntable.Proof. It cannot if it has no eBPF, if its meshd is stopped, or if the task's sockets are unknown.

const (
	// givenUpSeconds is the silence after which a backend has stopped repeating a segment. TCP does so at least every two minutes.
	givenUpSeconds = 150
	// maxProbes is the number of probes in one sweep.
	maxProbes = 1 << 15
)

// needsProbe reports whether the backend of a reverse entry may have dropped a connection from outside.
//
// If a task translates addresses itself, its conntrack takes a probe with wrong numbers for invalid, and its kernel resets a live
// connection. So a connection is probed only if the right numbers are known, or if it could not go on anyway.
func (c tracked) needsProbe(idle int32) bool {
	switch {
	case !c.fromOutside() || c.relayed() || c.Tracking.Part() != conntable.Established:
		return false
	case c.Tracking.Near&conntable.Fin != 0:
		return idle > conntable.TimeWait
	case c.Tracking.Far&conntable.Nothing != 0:
		return idle > givenUpSeconds
	}
	return idle > conntable.ForgottenTime
}

// probe returns an empty segment in the client's name. A backend without the socket responds with a reset, which closes the entries on
// all nodes. Otherwise it repeats its last ACK.
func (c tracked) probe() heldPacket {
	const admitted, ack = 0x4d000000, 0x10 // ADMIT and TCP_ACK
	p := heldPacket{Flow: c.opposite(c.key), Origin: admitted | c.Ifindex}
	copy(p.TCP[0:], p.Flow.Sport[:])
	copy(p.TCP[2:], p.Flow.Dport[:])
	if c.Tracking.Near&conntable.Fin != 0 { // like a keepalive, which does not acknowledge the FIN; for zeros see is_probe
		binary.BigEndian.PutUint32(p.TCP[4:], c.Tracking.Expected-1)
		binary.BigEndian.PutUint32(p.TCP[8:], c.Tracking.NearFin-1)
	}
	copy(p.TCP[12:], []byte{5 << 4, ack, 0xff, 0xff})
	return p
}

func (b *Balancer) probe(connections []tracked) error {
	for _, c := range connections {
		b.mu.Lock()
		err := b.injectLocked(c.probe(), retryMark)
		b.mu.Unlock()
		if err != nil {
			return err
		}
	}
	return nil
}

// sample keeps up to maxProbes of the connections that it is given, each with the same chance.
type sample struct {
	kept  []tracked
	given int
}

func (s *sample) add(c tracked) {
	s.given++
	if len(s.kept) < maxProbes {
		s.kept = append(s.kept, c)
		return
	}
	if i := rand.IntN(s.given); i < maxProbes {
		s.kept[i] = c
	}
}
