package ebpf

import (
	"slices"
	"time"

	"github.com/meshd/meshd/internal/conntable"
	"github.com/meshd/meshd/ipvs"
)

// The programs report a failing backend only while another one succeeds. Distant backends get no connection with which they could, so
// user space looks for zones in which all backends fail.

const (
	zoneInterval = time.Second
	doubtSeconds = 30 // DOUBT_SECONDS
)

// The key and the value of the map judged.
type (
	judgedKey struct {
		Backend backendKey
		Failure uint32
	}
	judgedClients struct {
		Served, Failed addr
		Seen, Several  uint32
	}
)

func hasDistant(s ipvs.Service) bool {
	return s.Ejection.After > 0 && slices.ContainsFunc(s.Backends, func(b ipvs.Backend) bool { return b.Distant })
}

// failingZones returns the backends of such zones, and when to look again, or zero if no service has zones.
func (b *Balancer) failingZones() (out []ipvs.Suspect, next time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := conntable.Now()
	if b.held == nil {
		return nil, next
	}
	for _, e := range b.held.held {
		if hasDistant(e.Service) {
			out, next = append(out, b.held.failingZone(e, now)...), time.Now().Add(zoneInterval)
		}
	}
	return out, next
}

func (t *table) failingZone(e entry, now uint32) (out []ipvs.Suspect) {
	for _, b := range e.Choosable() {
		k, h := backendKeyOf(e.id.ID, b), health{}
		if b.Distant || t.maps.Health.Lookup(k, &h) != nil {
			return nil
		}
		i := slices.IndexFunc(h.Streaks[:], func(s streak) bool { return s.Count >= h.Limit && now-s.Since <= h.Window })
		if i < 0 || t.doubtful(judgedKey{k, uint32(i)}, now) {
			return nil
		}
		out = append(out, ipvs.Suspect{
			Key: e.Key, Addr: b.Addr, Port: b.Port, Asked: b.Port, Protocol: e.Protocol,
			Failure: failures()[i], Count: int(h.Streaks[i].Count), Worked: h.Trial&(1<<i) == 0,
		})
	}
	return out
}

// doubtful reports whether all failures have the same client, while the backend works for others, as in bpf/outliers.h.
func (t *table) doubtful(k judgedKey, now uint32) bool {
	var c judgedClients
	return t.maps.Judged.Lookup(k, &c) == nil && c.Several == 0 && c.Served != addr{} && c.Served != c.Failed && now-c.Seen <= doubtSeconds
}
