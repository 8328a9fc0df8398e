package ebpf

import (
	"cmp"
	"math"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/datapath"
)

// halfClosedSeconds is how long a TCP connection may be idle after one end has closed it. The other end may have vanished.
const halfClosedSeconds = 24 * 60 * 60

// keptConnections leaves a quarter of the map flows free. From a full one, the kernel would evict idle connections of any client.
const keptConnections = 122880

// sweep removes the connections that have expired, and those beyond the limit.
func (f *Filter) sweep() error {
	if time.Now().Before(f.nextSweep) {
		return nil
	}
	f.nextSweep = time.Now().Add(sweepEvery)
	flows, err := f.kernel.liveFlows()
	if err != nil {
		return err
	}
	for _, k := range surplus(flows, keptConnections) {
		if err := f.kernel.flows.Delete(k); err != nil {
			return err
		}
	}
	return nil
}

// liveFlows removes the entries that have expired, and returns the others.
func (k *kernel) liveFlows() (map[flowKey]flow, error) {
	flows, err := k.flows.All()
	if err != nil {
		return nil, err
	}
	now := seconds()
	for key, v := range flows {
		if !expired(key, v, now) {
			continue
		}
		// A new connection may have taken the ports since the table was read.
		v, exists, err := k.flows.Get(key)
		if err != nil {
			return nil, err
		}
		if exists && !expired(key, v, now) {
			flows[key] = v
			continue
		}
		delete(flows, key)
		if err := k.flows.Delete(key); err != nil {
			return nil, err
		}
	}
	return flows, nil
}

// established reports whether an entry is of a TCP connection that can carry data.
func established(k flowKey, v flow) bool {
	return k.Protocol == unix.IPPROTO_TCP && v.Flags&(flowAssured|flowClosing) == flowAssured
}

func expired(k flowKey, v flow, now uint32) bool {
	idle := int32(now - v.Seen)
	if established(k, v) {
		return v.In.State|v.Out.State != 0 && idle > halfClosedSeconds
	}
	return idle > idleSeconds
}

// surplus returns the entries beyond a limit: first those that are not established, then those of the clients that have most. Among
// equals, it prefers those that have been idle for longest.
func surplus(flows map[flowKey]flow, limit int) []flowKey {
	if len(flows) <= limit {
		return nil
	}
	type entry struct {
		key         flowKey
		flow        flow
		dispensable int
	}
	entries := make([]entry, 0, len(flows))
	for k, v := range flows {
		entries = append(entries, entry{k, v, math.MaxInt})
	}
	newest := func(a, b entry) int { return cmp.Compare(b.flow.Seen, a.flow.Seen) }
	slices.SortFunc(entries, newest)
	held := map[datapath.Addr]int{}
	for i, e := range entries {
		if client := clientOf(e.key, e.flow); established(e.key, e.flow) {
			held[client]++
			entries[i].dispensable = held[client]
		}
	}
	slices.SortFunc(entries, func(a, b entry) int { return cmp.Or(cmp.Compare(a.dispensable, b.dispensable), newest(a, b)) })
	var keys []flowKey
	for _, e := range entries[limit:] {
		keys = append(keys, e.key)
	}
	return keys
}

// clientOf returns the address that has opened a connection. All visitors of a container count for that container, since one machine
// outside may have many addresses.
func clientOf(k flowKey, v flow) datapath.Addr {
	if v.Flags&(flowInbound|flowOutside) == flowInbound {
		return k.Far
	}
	return k.Near
}
