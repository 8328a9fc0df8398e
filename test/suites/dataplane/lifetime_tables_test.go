package dataplane

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"path/filepath"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"
)

// pinnedTable is a map of a node. The tests read it as bytes, so that they do not depend on what the daemon makes of it.
type pinnedTable struct {
	name, pattern string
	// seen is the offset of a time in its values.
	seen int
}

var (
	balancerTable = pinnedTable{"the balancer", "ipvs/v*/flows", 64}
	policyTable   = pinnedTable{"policy", "policy/flows", 4}
	missingTable  = pinnedTable{"missing backends", "ipvs/v*/missing", 0}
	countsTable   = pinnedTable{name: "counts", pattern: "ipvs/v*/occupancy"}
)

// each visits the entries of the table on a node, and reports whether it has that table.
func (l *lab) each(n *node, table pinnedTable, visit func(m *ebpf.Map, key, value []byte)) bool {
	l.t.Helper()
	pins, _ := filepath.Glob(filepath.Join(n.dir, "bpf", table.pattern))
	if len(pins) == 0 {
		return false
	}
	m, err := ebpf.LoadPinnedMap(pins[0], nil)
	if errors.Is(err, fs.ErrNotExist) {
		return false
	}
	l.check(err)
	defer m.Close()
	visited := map[string]bool{} // the iteration starts again when an entry goes
	var key, value []byte
	for it := m.Iterate(); it.Next(&key, &value); {
		if !visited[string(key)] {
			visited[string(key)] = true
			visit(m, key, value)
		}
	}
	return true
}

// age makes all entries older by so many seconds.
func (l *lab) age(seconds uint32) {
	l.t.Helper()
	for _, n := range l.nodes {
		for _, table := range []pinnedTable{balancerTable, policyTable, missingTable} {
			l.each(n, table, func(m *ebpf.Map, key, value []byte) {
				seen := value[table.seen:]
				binary.NativeEndian.PutUint32(seen, binary.NativeEndian.Uint32(seen)-seconds)
				_ = m.Update(key, value, ebpf.UpdateExist) // a sweep may have removed it
			})
		}
	}
}

// entry is the key of a TCP connection in a table. For policy, the first end is the container's.
type entry struct {
	node  *node
	table pinnedTable
	ends  [2]netip.AddrPort
}

func (e entry) String() string {
	return fmt.Sprintf("%s on %s has %v", e.table.name, e.node.addr, e.ends)
}

func (l *lab) entries() (all []entry) {
	l.t.Helper()
	const portsAt, protocolAt = 32, 36
	for _, n := range l.nodes {
		for _, table := range []pinnedTable{balancerTable, policyTable} {
			found := l.each(n, table, func(_ *ebpf.Map, key, _ []byte) {
				e := entry{node: n, table: table}
				for i := range e.ends {
					e.ends[i] = netip.AddrPortFrom(netip.AddrFrom16([16]byte(key[16*i:])).Unmap(), binary.BigEndian.Uint16(key[portsAt+2*i:]))
				}
				if key[protocolAt] == unix.IPPROTO_TCP {
					all = append(all, e)
				}
			})
			if !found {
				l.t.Fatalf("%s has no table of %s", n.addr, table.name)
			}
		}
	}
	return all
}

// occupied returns the number of the balancer's connections outside its queue.
func (l *lab) occupied(n *node) (count int) {
	l.t.Helper()
	const partsOutsideQueue = 3
	l.each(n, countsTable, func(_ *ebpf.Map, _, value []byte) {
		for part := range partsOutsideQueue {
			count += int(int32(binary.NativeEndian.Uint32(value[4*part:])))
		}
	})
	return count
}
