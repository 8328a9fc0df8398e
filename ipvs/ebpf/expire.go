package ebpf

import (
	"errors"
	"maps"

	"github.com/cilium/ebpf"

	"github.com/meshd/meshd/internal/conntable"
)

// The key and the value of the maps affinities and unproven.
type (
	affinityKey struct {
		Service uint32
		Client  addr
	}
	affinity struct {
		Addr addr
		Port port
		_    uint16
		Seen uint32
	}
)

// groupBit is GROUP_BIT.
const groupBit = 1 << 31

// expire removes the entries of a map that have expired.
func expire[K, V comparable](m *ebpf.Map, expired func(K, V) bool) (err error) {
	for k, v := range all[K, V](m, &err) {
		if !expired(k, v) {
			continue
		}
		if _, err := conntable.Remove(m, k, v); err != nil {
			return err
		}
	}
	return err
}

// expirePorts removes the changed source ports whose connections are gone.
func (s *sweep) expirePorts() error {
	return expire(s.maps.Entered, func(k enteredKey, changed port) bool {
		in := k.Flow
		back := flowKey{Src: in.Dst, Dst: in.Src, Sport: in.Dport, Dport: changed, Proto: in.Proto, Direction: reverseFlow, VNI: in.VNI}
		return errors.Is(s.maps.Flows.Lookup(&back, &flow{}), ebpf.ErrKeyNotExist)
	})
}

// expireSockets removes idle translations if their map is half full. Nothing tells whether their sockets still exist.
func (s *sweep) expireSockets() (err error) {
	// Sending uses one entry of a translation, and receiving the other.
	translation := func(k socketKey, v socketPeer) socketKey {
		if k.Direction == forwardFlow {
			k.Addr, k.Port, k.Direction = v.Addr, v.Port, reverseFlow
		}
		return k
	}
	active, entries := map[socketKey]bool{}, uint32(0)
	for k, v := range all[socketKey, socketPeer](s.maps.Sockets, &err) {
		entries++
		if s.idle(v.Seen) <= conntable.IdleTime {
			active[translation(k, v)] = true
		}
	}
	if err != nil || entries < s.maps.Sockets.MaxEntries()/2 {
		return err
	}
	return expire(s.maps.Sockets, func(k socketKey, v socketPeer) bool {
		return s.idle(v.Seen) > conntable.IdleTime && !active[translation(k, v)]
	})
}

// expireAffinities removes the affinities whose time is over.
func (s *sweep) expireAffinities() (err error) {
	groups, seconds := maps.Collect(all[uint32, group](s.maps.Groups, &err)), map[uint32]uint32{}
	for _, v := range all[serviceKey, service](s.maps.Services, &err) {
		shared := groups[v.ID].ID | groupBit
		seconds[v.ID], seconds[shared] = v.Affinity, max(seconds[shared], v.Affinity)
	}
	if err != nil {
		return err
	}
	for _, m := range []*ebpf.Map{s.maps.Affinities, s.maps.Unproven} {
		var entries uint32
		err = errors.Join(err, expire(m, func(k affinityKey, v affinity) bool {
			entries++
			return int64(s.idle(v.Seen)) > int64(seconds[k.Service])
		}))
		s.affinitiesFull = s.affinitiesFull || entries >= m.MaxEntries()
	}
	return err
}
