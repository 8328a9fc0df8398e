package datapath

import (
	"encoding/binary"
	"errors"
)

// EndpointTable holds the endpoints in a small hash table, and those that do not fit there in a trie.
type EndpointTable struct {
	*CachedTable[EndpointKey, Endpoint]
	more Table[moreEndpointKey, Endpoint]
}

// moreEndpointKey is struct more_endpoint_key.
type moreEndpointKey struct {
	Bits uint32
	Key  EndpointKey
}

func (k EndpointKey) inTrie() moreEndpointKey { return moreEndpointKey{uint32(8 * binary.Size(k)), k} }

func (t EndpointTable) capacity() int { return int(t.m.MaxEntries() + t.more.m.MaxEntries()) }

// Put is like that of Table.
func (t EndpointTable) Put(k EndpointKey, v Endpoint) error {
	err := t.CachedTable.Put(k, v)
	if err == nil {
		return t.more.Delete(k.inTrie())
	}
	var full *FullError
	if errors.As(err, &full) {
		err = t.more.Put(k.inTrie(), v)
	}
	if errors.As(err, &full) {
		return &FullError{Map: full.Map, Capacity: t.capacity(), Err: full.Err}
	}
	return err
}

// Delete is like that of Table.
func (t EndpointTable) Delete(k EndpointKey) error {
	return errors.Join(t.more.Delete(k.inTrie()), t.CachedTable.Delete(k))
}

// Get is like that of Table.
func (t EndpointTable) Get(k EndpointKey) (Endpoint, bool, error) {
	if v, ok, err := t.CachedTable.Get(k); ok || err != nil {
		return v, ok, err
	}
	return t.more.Get(k.inTrie())
}

// All is like that of Table.
func (t EndpointTable) All() (map[EndpointKey]Endpoint, error) {
	all, err := t.CachedTable.All()
	if err != nil {
		return nil, err
	}
	return all, t.more.Each(func(k moreEndpointKey, v Endpoint) {
		if _, hidden := all[k.Key]; !hidden {
			all[k.Key] = v
		}
	})
}

// Each is like that of Table.
func (t EndpointTable) Each(visit func(EndpointKey, Endpoint)) error {
	all, err := t.All()
	for k, v := range all {
		visit(k, v)
	}
	return err
}
