package datapath

import (
	"maps"
	"sync"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"
)

// CachedTable is a large Table that rarely changes. To list a hash table, the kernel visits every bucket, which takes 6 ms for a million
// mostly empty ones. So All first checks whether the table still has the entries of the previous call.
type CachedTable[K, V comparable] struct {
	Table[K, V]

	mu sync.Mutex
	// last is the previous result of All, or nil if none is cached. memory is the table's memory use just before that listing.
	last   map[K]V
	memory uint64
	// counted is set if the table's memory use reflects its number of entries.
	counted bool
}

// mostLookups is the maximum number of entries to look up one by one. That many lookups take as long as listing the table.
const mostLookups = 4096

func cached[K, V comparable](t Table[K, V]) *CachedTable[K, V] {
	return &CachedTable[K, V]{Table: t, counted: memoryCounts()}
}

// All reads the whole table.
func (t *CachedTable[K, V]) All() (map[K]V, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	memory := memoryOf(t.m)
	if t.counted && t.last != nil && memory == t.memory && t.has(t.last) {
		return maps.Clone(t.last), nil
	}
	all, err := t.Table.All()
	if err != nil {
		return nil, err
	}
	if t.last, t.memory = nil, memory; len(all) <= mostLookups {
		t.last = maps.Clone(all)
	}
	return all, nil
}

// has reports whether the table has all of these entries.
func (t *CachedTable[K, V]) has(entries map[K]V) bool {
	for k, v := range entries {
		if now, ok, err := t.Get(k); err != nil || !ok || now != v {
			return false
		}
	}
	return true
}

// memoryOf returns the memory of a map in bytes, or zero if it is unknown.
func memoryOf(m *ebpf.Map) uint64 {
	info, err := m.Info()
	if err != nil {
		return 0
	}
	n, _ := info.Memlock()
	return n
}

// memoryCounts reports whether the kernel counts the entries of a hash table in its memory, as it does from Linux 6.4 on. Before, the memory
// is that of a full table.
func memoryCounts() bool {
	m, err := ebpf.NewMap(&ebpf.MapSpec{Type: ebpf.Hash, KeySize: 4, ValueSize: 4, MaxEntries: 1, Flags: unix.BPF_F_NO_PREALLOC})
	if err != nil {
		return false
	}
	defer m.Close()
	empty := memoryOf(m)
	return m.Put(uint32(0), uint32(0)) == nil && memoryOf(m) > empty
}
