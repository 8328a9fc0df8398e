package ebpf

import (
	"cmp"
	"slices"

	"github.com/meshd/meshd/internal/conntable"
)

// unclearSeconds is the silence after which a connection expires whose state an earlier version has not noted.
const unclearSeconds = 60 * 60

// isUnclear reports whether an earlier version has left a TCP connection that may or may not be established.
func (c tracked) isUnclear() bool {
	switch {
	case c.key.isUDP(), c.Tracking.Part() != conntable.Established:
		return false
	case c.Flags&flowClosing != 0: // it is closed or half-closed
		return !c.Tracking.Closing()
	}
	return c.Flags&flowAssured == 0 && (c.Awaited != [4]byte{} || c.Flags&flowAccepted == 0 && !c.relayed())
}

// expireUnclear adds the oldest of those connections to the expired ones, if they could fill the table after an upgrade.
func (s *sweep) expireUnclear(occupied int) {
	limit, others := int(s.table.Limit), occupied-len(s.unclear)-reverses(s.expired)
	spared := max(limit*2/3-others, limit/4)
	if len(s.unclear) > spared {
		slices.SortFunc(s.unclear, func(a, b tracked) int { return cmp.Compare(s.idle(a.Seen), s.idle(b.Seen)) })
		s.expired = append(s.expired, s.unclear[spared:]...)
	}
}

func reverses(entries []tracked) (n int) {
	for _, c := range entries {
		if c.key.Direction == reverseFlow {
			n++
		}
	}
	return n
}
