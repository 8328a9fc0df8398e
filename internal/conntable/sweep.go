package conntable

import (
	"errors"
	"fmt"
	"time"

	"github.com/cilium/ebpf"
)

const (
	// SweepInterval is the usual time between two sweeps, and QuietInterval the time while all connections are established.
	SweepInterval, QuietInterval = 20 * time.Second, 10 * time.Minute
	// The pause after a sweep is so many times as long as the sweep.
	pauseFactor, crowdedPauseFactor = 200, 50
)

// Schedule decides when a table is swept, so that this takes a small part of a processor. The zero value is due.
type Schedule struct {
	last time.Time
	took time.Duration
}

// Due reports whether the table should be swept now.
func (s Schedule) Due(t Table) bool {
	since := time.Since(s.last)
	if since < max(SweepInterval*3/4, crowdedPauseFactor*s.took) {
		return false
	}
	c, err := t.Counts()
	if err != nil || since >= QuietInterval {
		return true
	}
	crowded, expiring := c.Occupied() >= t.Limit.Crowded(), c.Parts != [parts]int32{Established: c.Parts[Established]}
	return crowded && expiring || (crowded || expiring) && since >= pauseFactor*s.took
}

// Swept returns the schedule after a sweep that began at the given time.
func Swept(began time.Time) Schedule { return Schedule{last: began, took: time.Since(began)} }

// Recount corrects the programs' counts. It calls scan, which counts all connections, and then remove, which counts those that it removes.
func (t Table) Recount(scan func(found *Counts, crowded bool) error, remove func(removed *Counts) error) error {
	before, err := t.Counts()
	if err != nil {
		return err
	}
	var found, removed Counts
	if err := scan(&found, before.Occupied() >= t.Limit.Crowded()); err != nil {
		return err
	}
	after, err := t.Counts()
	if err != nil {
		return err
	}
	failure := remove(&removed)
	now, err := t.Counts()
	if err != nil {
		return err
	}
	want := *now
	for i := range want.Parts {
		want.Parts[i] += Drift(before.Parts[i], after.Parts[i], found.Parts[i]) - removed.Parts[i]
	}
	for i := range want.Accounts {
		want.Accounts[i] += Drift(before.Accounts[i], after.Accounts[i], found.Accounts[i]) - removed.Accounts[i]
	}
	if want == *now {
		return failure
	}
	return errors.Join(failure, t.Occupancy.Put(uint32(0), &want))
}

// Drift returns what must be added to a counter that had two values before and after a scan. The scan may find anything in between.
func Drift(before, after, found int32) int32 {
	return found - min(max(found, min(before, after)), max(before, after))
}

// Remove deletes an entry unless the programs have changed it, and reports whether it did. A new connection may have taken its key.
func Remove[K, V comparable](m *ebpf.Map, key K, was V) (bool, error) {
	var is V
	err := m.Lookup(&key, &is)
	if err == nil && is == was {
		err = m.LookupAndDelete(&key, &is)
		if err == nil && is != was {
			err = m.Update(&key, &is, ebpf.UpdateNoExist)
		}
	}
	if err != nil && !errors.Is(err, ebpf.ErrKeyNotExist) && !errors.Is(err, ebpf.ErrKeyExist) {
		return false, fmt.Errorf("remove expired entry: %w", err)
	}
	return err == nil && is == was, nil
}
