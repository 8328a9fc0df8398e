// Package growing implements eBPF hash maps that can grow while programs use them. No entry moves when a map grows.
//
// The kernel allocates all buckets of a hash map when it creates the map, and they take 16 bytes for each possible entry. A growing map
// therefore starts with a small first part. [Map.Grow] creates a large extension and puts it into a map of maps with one slot, where the
// programs find it. New entries go to the extension only while the first part is full. The extension thus empties when the load drops, and
// [Map.Shrink] can remove it.
//
// The eBPF side, in ipvs/ebpf/bpf/growing.h, follows the same rules.
package growing

import (
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"path/filepath"
	"sync"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"
)

// slotSuffix turns the name of a first part into the name of the map that holds its extension.
const slotSuffix = "_more"

// MinExtension is the size of the extension of a map whose first part has the total size already.
const MinExtension = 1

// Map is a hash map with a first part and an optional extension. Its methods may be called from several goroutines. Only one Map of
// a pinned map may grow and shrink it.
type Map struct {
	first, slot *ebpf.Map
	spec        *ebpf.MapSpec // of the extension; nil if the map cannot grow

	mu        sync.RWMutex
	extension *ebpf.Map // nil unless the map has grown
}

// Open returns the map whose first part has spec and is pinned in dir. It can grow to total entries, and by at least MinExtension. If an
// earlier process has left an extension of another size, the error wraps ebpf.ErrMapIncompatible.
func Open(spec *ebpf.MapSpec, dir string, total uint32) (*Map, error) {
	m, err := LoadPinned(filepath.Join(dir, spec.Name))
	if err != nil {
		return nil, err
	}
	m.spec = spec.Copy()
	m.spec.Pinning, m.spec.MaxEntries = ebpf.PinNone, max(total, spec.MaxEntries+MinExtension)-spec.MaxEntries
	if m.extension != nil {
		if err := m.spec.Compatible(m.extension); err != nil {
			return nil, errors.Join(fmt.Errorf("extension of map %s: %w", spec.Name, err), m.Close())
		}
	}
	return m, nil
}

// LoadPinned returns the map at path with the parts that it has now. It may be an ordinary hash map. The result cannot grow.
func LoadPinned(path string) (*Map, error) {
	first, err := ebpf.LoadPinnedMap(path, nil)
	if err != nil {
		return nil, err
	}
	m := &Map{first: first}
	m.slot, err = ebpf.LoadPinnedMap(path+slotSuffix, nil)
	if err == nil {
		err = m.slot.Lookup(uint32(0), &m.extension)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, ebpf.ErrKeyNotExist) {
		return nil, errors.Join(err, m.Close())
	}
	return m, nil
}

// Fixed returns an ordinary hash map as one that cannot grow.
func Fixed(m *ebpf.Map) *Map { return &Map{first: m} }

// Close closes the file descriptors. The programs keep both parts. The map may be nil.
func (m *Map) Close() error {
	if m == nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return errors.Join(m.first.Close(), m.slot.Close(), m.extension.Close())
}

// Grow adds the extension, unless the map has it.
func (m *Map) Grow() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.extension != nil {
		return nil
	}
	extension, err := ebpf.NewMap(m.spec)
	if err == nil {
		err = m.slot.Put(uint32(0), extension)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("grow map %s: %w", m.spec.Name, err), extension.Close())
	}
	m.extension = extension
	return nil
}

// Shrink removes the extension if it is empty. The caller must know that the first part is not about to be full, since the programs
// could add an entry to the extension meanwhile.
func (m *Map) Shrink() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.extension == nil {
		return nil
	}
	key, err := m.extension.NextKeyBytes(nil)
	if key != nil {
		return nil
	}
	if err == nil {
		err = m.slot.Delete(uint32(0))
	}
	if err != nil {
		return fmt.Errorf("shrink map %s: %w", m.spec.Name, err)
	}
	extension := m.extension
	m.extension = nil
	return extension.Close()
}

// Parts iterates over the first part and the extension. Each stays open during its turn, even if the map shrinks.
func (m *Map) Parts() iter.Seq2[*ebpf.Map, error] {
	return func(yield func(*ebpf.Map, error) bool) {
		if !yield(m.first, nil) {
			return
		}
		m.mu.RLock()
		extension, err := m.extension.Clone()
		m.mu.RUnlock()
		defer extension.Close()
		if extension != nil || err != nil {
			yield(extension, err)
		}
	}
}

// KeySize returns the size of a key in bytes.
func (m *Map) KeySize() uint32 { return m.first.KeySize() }

// MaxEntries returns the number of entries that the map holds at its present size.
func (m *Map) MaxEntries() uint32 {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if m.extension == nil {
		return m.first.MaxEntries()
	}
	return m.first.MaxEntries() + m.extension.MaxEntries()
}

// Info describes the first part.
func (m *Map) Info() (*ebpf.MapInfo, error) { return m.first.Info() }

// String returns the type and the name of the first part.
func (m *Map) String() string { return m.first.String() }

// Lookup is like that of ebpf.Map.
func (m *Map) Lookup(key, value any) error {
	return m.inEitherPart(func(part *ebpf.Map) error { return part.Lookup(key, value) })
}

// LookupAndDelete is like that of ebpf.Map.
func (m *Map) LookupAndDelete(key, value any) error {
	return m.inEitherPart(func(part *ebpf.Map) error { return part.LookupAndDelete(key, value) })
}

// Delete is like that of ebpf.Map.
func (m *Map) Delete(key any) error {
	return m.inEitherPart(func(part *ebpf.Map) error { return part.Delete(key) })
}

func (m *Map) inEitherPart(do func(part *ebpf.Map) error) error {
	m.mu.RLock()
	defer m.mu.RUnlock()
	err := do(m.first)
	if m.extension != nil && errors.Is(err, ebpf.ErrKeyNotExist) {
		return do(m.extension)
	}
	return err
}

// Put is like that of ebpf.Map.
func (m *Map) Put(key, value any) error { return m.Update(key, value, ebpf.UpdateAny) }

// Update is like that of ebpf.Map. It changes an entry in the part that has it.
func (m *Map) Update(key, value any, flags ebpf.MapUpdateFlags) error {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if m.extension == nil {
		return m.first.Update(key, value, flags)
	}
	old, err := m.extension.LookupBytes(key)
	if err != nil {
		return err
	}
	if old == nil {
		if err := m.first.Update(key, value, flags); !errors.Is(err, unix.E2BIG) {
			return err
		}
	}
	return m.extension.Update(key, value, flags)
}
