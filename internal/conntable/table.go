package conntable

import (
	"errors"
	"fmt"
	"time"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"
)

// Part is enum part.
type Part int

// The parts of a table.
const (
	Established Part = iota
	Inside
	Outside
	Queued
)

const parts, clients = 4, 8192

// Counts is struct occupancy: the numbers of connections in a table.
type Counts struct {
	Parts    [parts]int32
	Accounts [parts * clients]int32
}

// Add counts a connection.
func (c *Counts) Add(t Tracking) {
	c.Parts[t.Part()]++
	c.Accounts[int(t.Account)%len(c.Accounts)]++
}

// Occupied returns the number of connections that count towards the limit.
func (c *Counts) Occupied() int {
	return int(max(c.Parts[Established]+c.Parts[Inside]+c.Parts[Outside], 0))
}

// Table has the maps that describe a table of connections.
type Table struct {
	Limit                Limit
	Occupancy, Admission *ebpf.Map
	// NoMemory and Evictions are nil while the programs are those of a release without these maps.
	NoMemory, Evictions *ebpf.Map
	// StaleAt is needed only for a Schedule.
	StaleAt *ebpf.Map
}

// Counts returns what the programs have counted.
func (t Table) Counts() (*Counts, error) {
	c := &Counts{}
	if err := t.Occupancy.Lookup(uint32(0), c); err != nil {
		return c, fmt.Errorf("read number of connections: %w", err)
	}
	return c, nil
}

// UnderPressure reports whether the table is half full. Dead entries then leave at once, so that they never cause a refusal.
func (t Table) UnderPressure() bool { return t.occupied() >= int(t.Limit/2) }

// occupied returns zero after an error, which the next sweep reports.
func (t Table) occupied() int {
	c, _ := t.Counts()
	return c.Occupied()
}

// Status says how full a table is.
type Status struct {
	Connections, Limit int
	// Refused counts the attempts for which there was no room. RefusedAt is the time of the last one, or zero.
	Refused   uint64
	RefusedAt time.Time
	// NoMemoryAt is the last time that the kernel had no memory for a new connection, or zero.
	NoMemoryAt time.Time
	// Evicted counts the UDP flows that had to leave before they had expired.
	Evicted uint64
}

// Status returns how full the table is, without reading it.
func (t Table) Status() (Status, error) {
	var admission struct {
		Refused                         uint64
		RefusedAt, Salt, Pushed, Popped uint32
	}
	counts, err := t.Counts()
	if err := errors.Join(err, t.Admission.Lookup(uint32(0), &admission)); err != nil {
		return Status{}, err
	}
	s := Status{Connections: counts.Occupied(), Limit: int(t.Limit), Refused: admission.Refused}
	if s.Refused > 0 {
		s.RefusedAt = timeOf(admission.RefusedAt)
	}
	if t.NoMemory == nil || t.Evictions == nil {
		return s, nil
	}
	if err := t.Evictions.Lookup(uint32(0), &s.Evicted); err != nil {
		return Status{}, fmt.Errorf("read number of evictions: %w", err)
	}
	var at uint32
	if err := t.NoMemory.Lookup(uint32(0), &at); err != nil {
		return Status{}, fmt.Errorf("read time of failed allocation: %w", err)
	}
	if at != 0 {
		s.NoMemoryAt = timeOf(at)
	}
	return s, nil
}

// timeOf converts a past time of the programs' clock.
func timeOf(seconds uint32) time.Time {
	return time.Now().Add(-time.Duration(Now()-seconds) * time.Second)
}

// Now returns the time on the programs' clock, in seconds since boot.
func Now() uint32 {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC_COARSE, &t) // it fails only for unknown clocks
	return uint32(t.Sec)
}
