package conntable

import "time"

const (
	// Between two sweeps is a pause that is so many times as long as a sweep, within these bounds. The upper one holds however busy the
	// processors are, so that an entry outlasts its socket by less than three minutes.
	pauseFactor, shortestPause, longestPause = 200, 20 * time.Second, time.Minute
	// These replace the first two under pressure.
	pressedFactor, shortestPressedPause = 20, 2 * time.Second
	// quietPause applies while nothing can expire.
	quietPause = 10 * time.Minute
)

// Schedule decides when a table is swept, so that this takes a small part of a processor. The zero value is due.
type Schedule struct {
	began time.Time
	// second is that time on the programs' clock.
	second uint32
	took   time.Duration
	// watching says that connections may expire or go stale without another packet.
	watching bool
	// left is the number of connections after the sweep.
	left int
}

// Sweep calls sweep, and returns the schedule after it. sweep reports whether it has left connections that may go stale.
func (t Table) Sweep(sweep func() (watching bool)) Schedule {
	s := Schedule{began: time.Now(), second: Now()}
	s.watching = sweep()
	s.took, s.left = time.Since(s.began), t.occupied()
	return s
}

// Watch ends a quiet time, because containers or backends may have ended.
func (s *Schedule) Watch() { s.watching = true }

// Due reports whether the table should be swept now.
func (s Schedule) Due(t Table) bool {
	since := time.Since(s.began)
	if since < max(shortestPressedPause, min(2*s.took, longestPause)) {
		return false
	}
	watches := s.Watches(t)
	return since >= s.pause(!watches, t.UnderPressure()) || watches && s.roomRunsOut(t)
}

// roomRunsOut reports whether new connections have taken a third of the room that the sweep has left for clients outside.
func (s Schedule) roomRunsOut(t Table) bool {
	room := int(t.Limit) - int(t.Limit.Reserve()) - s.left
	return t.occupied()-s.left > max(room/3, 0)
}

// Watches reports whether connections of the table may expire or go stale.
func (s Schedule) Watches(t Table) bool {
	var staleAt uint32
	c, err := t.Counts()
	if err != nil || t.StaleAt.Lookup(uint32(0), &staleAt) != nil {
		return true
	}
	onlyEstablished := c.Parts == [parts]int32{Established: c.Parts[Established]}
	return !onlyEstablished || c.Occupied() > 0 && (s.watching || staleAt >= s.second)
}

func (s Schedule) pause(quiet, pressed bool) time.Duration {
	switch {
	case quiet:
		return quietPause
	case pressed:
		return min(max(pressedFactor*s.took, shortestPressedPause), longestPause)
	}
	return min(max(pauseFactor*s.took, shortestPause), longestPause)
}

// PollInterval returns how often Due should be called, so that a sweep comes before a table is full.
func (t Table) PollInterval() time.Duration {
	if t.occupied() == 0 {
		return shortestPause
	}
	return shortestPressedPause
}
