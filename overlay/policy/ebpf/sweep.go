package ebpf

import (
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/conntable"
)

// sweepIfDue sweeps the table of connections from time to time.
func (f *Filter) sweepIfDue() error {
	if !f.schedule.Due(f.kernel.table) {
		return nil
	}
	began := time.Now()
	err := f.kernel.sweep(f.Sockets)
	f.schedule = conntable.Swept(began)
	return err
}

// sweep removes the connections that have expired, and corrects the counts.
func (k *kernel) sweep(list conntable.ListSockets) error {
	now, stale, sockets := conntable.Now(), map[flowKey]flow{}, k.table.Sockets(list)
	scan := func(found *conntable.Counts, crowded bool) error {
		return k.flows.Each(func(key flowKey, v flow) {
			found.Add(v.Tracking)
			c := key.connection(false)
			if expired(key, v, now, crowded) || sockets.Dropped(v.Tracking, int32(now-v.Seen), c.VNI, c.Source, c.Destination) {
				stale[key] = v
			}
		})
	}
	return k.table.Recount(scan, func(removed *conntable.Counts) error {
		for key, v := range stale {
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
}

func expired(k flowKey, v flow, now uint32, crowded bool) bool {
	idle := int32(now - v.Seen)
	if k.Protocol != unix.IPPROTO_TCP || v.Flags&flowAssured == 0 {
		return idle > conntable.IdleTime
	}
	return v.Tracking.Expired(idle, crowded)
}

// Table returns how full the table of connections is, or zero if there is no policy. Any goroutine may call it.
func (f *Filter) Table() (conntable.Status, error) {
	t := conntable.Table{Limit: f.limit}
	wanted := map[string]**ebpf.Map{policyMapOccupancy: &t.Occupancy, policyMapAdmission: &t.Admission, policyMapNoMemory: &t.NoMemory}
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
