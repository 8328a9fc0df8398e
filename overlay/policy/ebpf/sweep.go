package ebpf

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/conntable"
)

// startSweepIfDue sweeps the table of connections from time to time. That runs beside Set, for which DNS responses may wait.
func (f *Filter) startSweepIfDue() {
	if !f.sweeping.TryLock() {
		return
	}
	if f.changed {
		f.schedule.Watch()
	}
	if !f.miscounted && !f.schedule.Due(f.kernel.table) {
		f.changed = false
		f.sweeping.Unlock()
		return
	}
	f.changed, f.miscounted = false, false
	go func(k *kernel) {
		defer f.sweeping.Unlock()
		if err := f.sweepLocked(k); err != nil {
			f.log.Warn("cannot remove expired connections", "table", "policy", "error", err)
		}
	}(f.kernel)
}

// Sweep removes the connections that have expired, and has those reset that no longer exist. Set does so from time to time.
func (f *Filter) Sweep() error {
	f.sweeping.Lock()
	defer f.sweeping.Unlock()
	if f.kernel == nil {
		return nil
	}
	return f.sweepLocked(f.kernel)
}

func (f *Filter) sweepLocked(k *kernel) (err error) {
	f.schedule = k.table.Sweep(func() (watching bool) {
		watching, err = k.sweep(f.Containers)
		return watching
	})
	return err
}

// sweep also corrects the counts. It reports whether it has left connections that may go stale.
func (k *kernel) sweep(containers conntable.Containers) (watching bool, err error) {
	now, dead, pressed := conntable.Now(), map[flowKey]flow{}, k.table.UnderPressure()
	proof := conntable.NewProof(containers, pressed)
	scan := func(found *conntable.Counts) error {
		return k.flows.Each(func(key flowKey, v flow) {
			found.Add(v.Tracking)
			c, idle := key.connection(false), int32(now-v.Seen)
			socket := conntable.Socket{VNI: c.VNI, Local: c.Source, Remote: c.Destination, Accepted: v.Flags&flowInbound != 0}
			switch {
			case expired(key, v, now) || proof.Ended(socket, idle):
				dead[key] = v
			case key.Protocol == unix.IPPROTO_TCP:
				watching = watching || v.Tracking.MayGoStale()
				if !proof.Check(socket, v.Tracking, idle) && v.Tracking.Abandoned(idle, pressed) {
					dead[key] = v
				}
			}
		})
	}
	err = k.table.Recount(scan, func(removed *conntable.Counts) error {
		for key, v := range dead {
			ok, err := conntable.Remove(k.objects.Maps[policyMapFlows], key, v)
			if err != nil {
				return err
			}
			if ok {
				removed.Add(v.Tracking)
			}
		}
		return nil
	})
	return watching, errors.Join(err, proof.Probe())
}

func expired(k flowKey, v flow, now uint32) bool {
	idle := int32(now - v.Seen)
	if k.Protocol != unix.IPPROTO_TCP || v.Flags&flowAssured == 0 {
		return idle > conntable.IdleTime
	}
	return v.Tracking.Expired(idle)
}

// Table returns how full the table of connections is, or zero if there is no policy. Any goroutine may call it.
func (f *Filter) Table() (conntable.Status, error) {
	t := conntable.Table{Limit: f.limit}
	wanted := map[string]**ebpf.Map{
		policyMapOccupancy: &t.Occupancy, policyMapAdmission: &t.Admission, policyMapNoMemory: &t.NoMemory, policyMapEvictions: &t.Evictions,
	}
	for name, m := range wanted {
		pinned, err := ebpf.LoadPinnedMap(filepath.Join(f.dir(), name), nil)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return conntable.Status{}, err
		}
		defer pinned.Close()
		*m = pinned
	}
	if t.Occupancy == nil || t.Admission == nil {
		return conntable.Status{}, nil
	}
	return t.Status()
}
