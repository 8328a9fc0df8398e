package ebpf

import (
	"errors"
	"maps"

	"github.com/cilium/ebpf"

	"github.com/meshd/meshd/overlay/datapath"
)

// bank is one of the two sets of maps for a state.
type bank struct {
	ingress uint32
	owners  mirror[datapath.EndpointKey, owner]
	ranges  mirror[rangeKey, rangeValue]
	rules   mirror[ruleKey, uint8]
	grants  mirror[ruleKey, uint8]
}

func newBank(owners, ranges, rules, grants *ebpf.Map) *bank {
	return &bank{
		owners: newMirror[datapath.EndpointKey, owner]("policy addresses", owners),
		ranges: newMirror[rangeKey, rangeValue]("policy ranges", ranges),
		rules:  newMirror[ruleKey, uint8]("policy rules", rules),
		grants: newMirror[ruleKey, uint8]("policy grants", grants),
	}
}

func (b *bank) has(c content) bool {
	return b.ingress == c.ingress && maps.Equal(b.owners.have, c.owners) && maps.Equal(b.ranges.have, c.ranges) &&
		maps.Equal(b.rules.have, c.rules) && maps.Equal(b.grants.have, c.grants)
}

// set writes what differs. After an error, safe reports whether the bank still allows nothing that the content forbids.
func (b *bank) set(c content) (safe bool, err error) {
	b.ingress = c.ingress
	err = errors.Join(b.owners.prune(c.owners), b.ranges.prune(c.ranges), b.rules.prune(c.rules), b.grants.prune(c.grants))
	if err = errors.Join(err, b.owners.add(c.owners), b.ranges.add(c.ranges)); err != nil {
		return false, err
	}
	return true, errors.Join(b.rules.add(c.rules), b.grants.add(c.grants))
}

// read finds out what others have changed.
func (b *bank) read() error {
	return errors.Join(b.owners.read(), b.ranges.read(), b.rules.read(), b.grants.read())
}

// mirror is a map in the kernel, with a copy of its entries.
type mirror[K, V comparable] struct {
	table datapath.Table[K, V]
	have  map[K]V
}

func newMirror[K, V comparable](name string, m *ebpf.Map) mirror[K, V] {
	return mirror[K, V]{datapath.NewTable[K, V](name, m), map[K]V{}}
}

func (m *mirror[K, V]) add(entries map[K]V) error {
	for k, v := range entries {
		if old, ok := m.have[k]; ok && old == v {
			continue
		}
		if err := m.table.Put(k, v); err != nil {
			return err
		}
		m.have[k] = v
	}
	return nil
}

// prune deletes the keys that are not wanted.
func (m *mirror[K, V]) prune(want map[K]V) error {
	for k := range m.have {
		if _, ok := want[k]; ok {
			continue
		}
		if err := m.table.Delete(k); err != nil {
			return err
		}
		delete(m.have, k)
	}
	return nil
}

func (m *mirror[K, V]) read() error {
	have, err := m.table.All()
	if err == nil {
		m.have = have
	}
	return err
}
