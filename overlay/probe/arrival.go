package probe

import (
	"fmt"
	"net/netip"
)

// Arrival says which packets of a peer this node has accepted.
type Arrival struct {
	// Small says that short packets arrive, Full that packets as large as the peer's link allows do.
	Small, Full bool
	// Size is the size of the peer's full packets in bytes, or zero if nothing arrived.
	Size int
	// Source is the source address with which the peer's tunnel packets reached this machine, whether they were accepted or not. It
	// is unset if none did.
	Source netip.Addr `json:",omitzero"`
	// LosesTCP says that the peer has also sent TCP with an offloaded checksum, and that this did not arrive intact.
	LosesTCP bool `json:",omitempty"`
}

// String describes the arrival for people.
func (a Arrival) String() string {
	switch {
	case a.Full:
		return fmt.Sprintf("packets of %d bytes arrive", a.Size)
	case a.Small:
		return fmt.Sprintf("small packets arrive, those of %d bytes do not", a.Size)
	}
	return "nothing arrives"
}

// seen is what has arrived from a peer so far.
type seen struct {
	Arrival
	// announced counts the full packets whose sender also sends TCP.
	announced int
	tcp       bool
}

func (s *seen) note(m message) {
	switch m.shape {
	case shapeTCP:
		s.tcp = true
	case shapeFull:
		s.Full, s.Size = true, m.size
		if m.withTCP {
			s.announced++
		}
	case shapeSmall:
		s.Small, s.Size = true, m.size
	default:
	}
}

// awaitsTCP reports whether the peer has sent TCP, and none has arrived.
func (s *seen) awaitsTCP() bool { return s.announced > 0 && !s.tcp }

func (s *seen) arrival() Arrival {
	a := s.Arrival
	a.LosesTCP = s.announced > 1 && !s.tcp // TCP was sent between the two
	return a
}
