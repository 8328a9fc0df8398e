package ebpf

import (
	"cmp"
	"errors"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/cilium/ebpf"

	"github.com/meshd/meshd/internal/conntable"
)

const (
	// liveSeconds is the time for which an idle connection counts as load. Idle connections cost a backend little.
	liveSeconds = 300
	// doubtfulSeconds is the silence after which the backend of a doubtful connection is tickled.
	doubtfulSeconds = 10 * 60
	// unclearSeconds is the silence after which a connection expires whose state this node cannot know.
	unclearSeconds = 60 * 60
	// missingSeconds is how long connections outlast their backend.
	missingSeconds = 15 * 60
	// One sweep removes and tickles at most so many connections.
	maxExpired, maxDoubtful = 1 << 18, 1 << 15
)

// tracked is an entry of flows.
type tracked struct {
	key flowKey
	flow
}

// sweep is one pass over the table of connections. It removes what has expired, and corrects all counts.
type sweep struct {
	maps  *balanceMaps
	table conntable.Table
	log   *slog.Logger
	now   uint32
	// backends has those of all services. The containers of this node are in it with only their address.
	backends map[backendKey]bool
	// missing says since when the other backends of connections are missing, and missingBefore what the previous sweep has found.
	missing, missingBefore map[backendKey]uint32
	sockets                conntable.Sockets
	crowded                bool

	expired, unclear []tracked
	// doubtful is a sample of the connections that their backends may have dropped, and doubts their number.
	doubtful []tracked
	doubts   int
	loads    map[backendKey]int32
	uses     useRecount
	// affinitiesFull reports that there was no room for the affinities of further clients.
	affinitiesFull bool
	err            error
}

func (s *sweep) run() error {
	if err := s.table.Recount(s.scan, s.removeExpired); err != nil {
		return err
	}
	return errors.Join(s.uses.write(s.maps.Uses, s.now), s.writeLoads(), s.expirePorts(), s.expireSockets(), s.expireAffinities())
}

func (s *sweep) idle(seen uint32) int32 { return int32(s.now - seen) }

func (s *sweep) scan(found *conntable.Counts, crowded bool) error {
	s.crowded, s.loads = crowded, map[backendKey]int32{}
	s.uses = useRecount{before: maps.Collect(all[useKey, use](s.maps.Uses, &s.err)), found: useCounts{}, removed: useCounts{}}
	for k, f := range all[flowKey, flow](s.maps.Flows, &s.err) {
		c := tracked{k, f}
		if k.Direction == reverseFlow {
			found.Add(f.Tracking)
			s.uses.found.add(k, f)
		} else if !k.isUDP() && f.Flags&(flowAccepted|flowClosing) == flowAccepted && s.idle(f.Seen) < liveSeconds {
			s.loads[backendKey{Service: f.Service, Addr: f.Dst, Port: f.BackendPort}]++
		}
		switch {
		case len(s.expired)+len(s.unclear) >= maxExpired:
		case s.idle(f.Seen) > conntable.TimeWait && s.hasExpired(c):
			s.expired = append(s.expired, c)
		case k.Direction == reverseFlow && c.isUnclear():
			s.unclear = append(s.unclear, c)
		case s.isDoubtful(c):
			s.addDoubtful(c)
		}
	}
	limit, others := int(s.table.Limit), found.Occupied()-len(s.unclear)-reverses(s.expired)
	if spared := max(limit*2/3-others, limit/4); len(s.unclear) > spared { // after an upgrade, they could fill the table
		slices.SortFunc(s.unclear, func(a, b tracked) int { return cmp.Compare(s.idle(a.Seen), s.idle(b.Seen)) })
		s.expired = append(s.expired, s.unclear[spared:]...)
	}
	s.uses.after = maps.Collect(all[useKey, use](s.maps.Uses, &s.err))
	return s.err
}

func reverses(entries []tracked) (n int) {
	for _, c := range entries {
		if c.key.Direction == reverseFlow {
			n++
		}
	}
	return n
}

// hasExpired reports whether a connection may be removed. For a forward entry, that holds only if it has lost its reverse one.
func (s *sweep) hasExpired(c tracked) bool {
	idle, t := s.idle(c.Seen), c.Tracking
	switch {
	case c.key.isUDP():
		return idle > conntable.IdleTime
	case c.ended():
		return idle > conntable.TimeWait
	case c.isUnclear():
		return idle > unclearSeconds
	case s.hasLostBackend(c), s.hasLostSocket(c):
		return idle > conntable.IdleTime
	case !c.relayed() && t.Near&conntable.Fin == 0: // not all packets of the client have reached this entry
		t.Far &^= conntable.Nothing
	}
	return t.Expired(idle, s.crowded)
}

// isUnclear reports whether an earlier version has left a TCP connection that may or may not be established.
func (c tracked) isUnclear() bool {
	switch {
	case c.key.isUDP(), c.Tracking.Part() != conntable.Established:
		return false
	case c.Flags&flowClosing != 0: // it is closed or half-closed
		return !c.Tracking.Closing()
	}
	return c.Flags&flowAssured == 0 && (c.Awaited != [4]byte{} || c.Flags&flowAccepted == 0 && !c.relayed())
}

// hasLostBackend reports whether the backend of a connection has been missing for long. A quiet connection survives a short absence.
func (s *sweep) hasLostBackend(c tracked) bool {
	k := backendKey{Addr: c.key.Src}
	if !c.relayed() {
		k.Service, k.Port = c.Service, c.BackendPort
	}
	if c.key.Direction != reverseFlow || !c.relayed() && c.Service == 0 || s.backends[k] {
		return false
	}
	s.missing[k] = cmp.Or(s.missingBefore[k], s.now)
	return s.idle(s.missing[k]) > missingSeconds || s.crowded && s.idle(s.missing[k]) > conntable.TimeWait
}

// hasLostSocket reports whether a container of this node has dropped a connection that this node cannot tickle.
func (s *sweep) hasLostSocket(c tracked) bool {
	at := c.key
	if c.Flags&flowIngress == 0 { // the client is here
		at = c.opposite(c.key)
	} else if !c.relayed() {
		return false
	}
	return s.sockets.Dropped(c.Tracking, s.idle(c.Seen), at.VNI, at.Src.with(at.Sport), at.Dst.with(at.Dport))
}

// isDoubtful reports whether the backend may have dropped a connection from outside without a packet, because its client has vanished.
func (s *sweep) isDoubtful(c tracked) bool {
	if c.key.Direction != reverseFlow || c.key.isUDP() || !c.fromOutside() || c.relayed() || s.idle(c.Seen) < doubtfulSeconds {
		return false
	}
	return c.Tracking.Far|c.Tracking.Near != 0 || s.crowded && c.Flags&flowReturn != 0
}

func (s *sweep) addDoubtful(c tracked) {
	s.doubts++
	if len(s.doubtful) < maxDoubtful {
		s.doubtful = append(s.doubtful, c)
	} else if i := rand.IntN(s.doubts); i < maxDoubtful {
		s.doubtful[i] = c
	}
}

func (s *sweep) removeExpired(removed *conntable.Counts) error {
	for _, c := range s.expired {
		if s.removeConnection(c) && c.key.Direction == reverseFlow {
			removed.Add(c.Tracking)
			s.uses.removed.add(c.key, c.flow)
		}
		if s.err != nil {
			break
		}
	}
	return s.err
}

// removeConnection removes an expired entry with its forward entry, unless a packet has come since.
func (s *sweep) removeConnection(c tracked) bool {
	other := tracked{key: c.opposite(c.key)}
	if c.relayed() || s.maps.Flows.Lookup(&other.key, &other.flow) != nil || other.opposite(other.key) != c.key {
		return s.remove(c)
	}
	if c.key.Direction == forwardFlow || !s.remove(c) {
		return false
	}
	s.remove(other) // if a packet has changed it, the programs restore the reverse entry
	return true
}

func (s *sweep) remove(c tracked) bool {
	removed, err := conntable.Remove(s.maps.Flows, c.key, c.flow)
	s.err = errors.Join(s.err, err)
	return removed
}

// writeLoads corrects the number of connections of each backend. Connections that the backend never answered do not count.
// Otherwise the backends of a node that was unreachable would get no new connections for minutes after its return.
func (s *sweep) writeLoads() (err error) {
	for k, n := range all[backendKey, int32](s.maps.Loads, &err) {
		if n != s.loads[k] {
			err = errors.Join(err, ignoreMissing(s.maps.Loads.Update(k, s.loads[k], ebpf.UpdateExist)))
		}
	}
	return err
}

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
