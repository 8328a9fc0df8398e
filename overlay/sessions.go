package overlay

import (
	"maps"
	"slices"
	"time"

	"github.com/meshd/meshd/internal/tick"
)

// firstHandshakeTime is how long the devices are read more often while a peer has no session. That covers two handshakes.
const firstHandshakeTime = 12 * time.Second

// reachability has the peers without a WireGuard session. A session that is not renewed ends after three minutes.
type reachability struct {
	// awaited has, by ID, since when each of them has had none.
	awaited map[string]time.Time
	// unreached are those of them with ProtectionOutbound. changed gets a value when that set changes.
	unreached map[string]bool
	changed   chan struct{}
	// connected says that this node has a path to a peer, or has no peer that is up.
	connected bool
}

func (r *reachability) update(s State, host hostInfo, now time.Time) {
	awaited, unreached, up := map[string]time.Time{}, map[string]bool{}, 0
	for _, p := range s.Peers {
		if p.Down {
			continue
		}
		up++
		if !p.pair.Encrypts || host.hasSession(p) {
			continue
		}
		since, known := r.awaited[p.ID]
		if !known {
			since = now
		}
		awaited[p.ID] = since
		if p.Protection == ProtectionOutbound {
			unreached[p.ID] = true
		}
	}
	if !maps.Equal(unreached, r.unreached) {
		r.unreached = unreached
		tick.Wake(r.changed)
	}
	r.awaited, r.connected = awaited, !s.empty() && (up == 0 || up > len(awaited))
}

// awaitsHandshake reports whether a first handshake is likely to come soon.
func (r *reachability) awaitsHandshake(now time.Time) bool {
	for _, since := range r.awaited {
		if now.Sub(since) < firstHandshakeTime {
			return true
		}
	}
	return false
}

// Unreached returns the IDs of the peers with ProtectionOutbound that have no WireGuard session, and a channel that gets a value when
// they change. Two such nodes may never find each other. The caller must not modify the result.
func (o *Overlay) Unreached() (map[string]bool, <-chan struct{}) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.reach.unreached, o.reach.changed
}

// ReachesPeer reports whether this node has a path to a peer, or has no peer that is up. While the first handshake is due, each
// call reads the devices.
func (o *Overlay) ReachesPeer() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.reach.connected && o.reach.awaitsHandshake(time.Now()) {
		_ = o.reconcile(false) // Run retries what failed
	}
	return o.reach.connected
}

// MappedPort returns the source port of a peer's WireGuard packets, and the epoch of their key. The port is zero without a session.
func (o *Overlay) MappedPort(id string) (port uint16, epoch uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.state == nil {
		return 0, 0
	}
	if i := slices.IndexFunc(o.state.Peers, func(p Peer) bool { return p.ID == id }); i >= 0 {
		if e := o.encryption.lastHost().describe(o.state.Peers[i]); !e.Handshake.IsZero() {
			return e.Endpoint.Port(), e.Epoch
		}
	}
	return 0, 0
}
