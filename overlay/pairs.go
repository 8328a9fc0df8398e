package overlay

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/overlay/probe"
)

// Protection says whether all packets between this node and a peer are encrypted. Encrypted networks do not depend on it. DESIGN.md
// explains how two nodes switch.
type Protection string

// The protections.
const (
	// ProtectionEncrypted needs encryption, and is the default. Two nodes that have had none switch when probes pass through WireGuard.
	ProtectionEncrypted Protection = ""
	// ProtectionTrusted needs no encryption.
	ProtectionTrusted Protection = "trusted"
	// ProtectionOutbound needs it at once, because one of the nodes cannot be called. See also Overlay.Unreached.
	ProtectionOutbound Protection = "outbound"
)

// pair is how this node exchanges packets with a peer now. It is also the format on disk.
type pair struct {
	// Local and Addr are the addresses of the two nodes.
	Local, Addr netip.Addr
	// Encrypts says that this node sends only through WireGuard.
	Encrypts bool `json:",omitempty"`
	// Switching says that it accepts packets both ways.
	Switching bool `json:",omitempty"`
}

func (p pair) usesWireGuard() bool { return p.Encrypts || p.Switching }

// sealed reports whether packets of the peer are accepted only from WireGuard.
func (p pair) sealed() bool { return p.Encrypts && !p.Switching }

// wantsEncryption reports what a pair should switch to.
func (p Peer) wantsEncryption() bool { return p.Protection != ProtectionTrusted }

// pairs has the pairs of this node. They are stored, so that a restart neither falls back to plain text nor cuts off a peer.
type pairs struct {
	// path is empty if they are not stored.
	path string
	byID map[string]pair
	// upgraded says that the files are from before release 0.8, whose pairs were not encrypted, and that no state has come since.
	upgraded bool
	// unsaved is the error that kept byID from being stored, or nil.
	unsaved error
}

// openPairs reads the file beside the keys. Releases before 0.8 have stored only keys. Their nodes switch like any other
// unencrypted pair, since a firewall may still block WireGuard. A damaged file counts as empty, which encrypts.
func openPairs(keyFile string, hasKeys bool) pairs {
	if keyFile == "" {
		return pairs{}
	}
	ps := pairs{path: filepath.Join(filepath.Dir(keyFile), "pairs.json")}
	err := durable.ReadJSON(ps.path, &ps.byID)
	if err != nil {
		ps.byID, ps.upgraded = nil, hasKeys && errors.Is(err, fs.ErrNotExist)
	}
	return ps
}

// resolve returns the state with the pair of each peer.
func (ps *pairs) resolve(s State) State {
	s.Peers = slices.Clone(s.Peers)
	for i, p := range s.Peers {
		s.Peers[i].pair = ps.pairWith(s.Local, p)
	}
	return s
}

func (ps *pairs) pairWith(local netip.Addr, p Peer) pair {
	old, known := ps.byID[p.ID]
	if !known && ps.upgraded {
		old, known = pair{Local: local, Addr: p.Addr}, true
	}
	next, want := pair{Local: local, Addr: p.Addr, Encrypts: old.Encrypts, Switching: old.Switching}, p.wantsEncryption()
	moved := old.Local != local || old.Addr != p.Addr // plain text was allowed only between the former addresses
	switch {
	case !known, want && moved, p.Protection == ProtectionOutbound:
		next.Encrypts, next.Switching = want, false
	case old.Encrypts != want:
		next.Switching = true
	}
	return next
}

// remember stores the pairs of a resolved state. An error is kept in unsaved, since the node must go on with a full disk.
func (ps *pairs) remember(s State) {
	now := make(map[string]pair, len(s.Peers))
	for _, p := range s.Peers {
		now[p.ID] = p.pair
	}
	saved := ps.byID != nil && ps.unsaved == nil && maps.Equal(now, ps.byID)
	ps.byID, ps.upgraded, ps.unsaved = now, false, nil
	switch {
	case ps.path == "":
	case s.empty():
		ps.byID = nil
		_ = os.Remove(ps.path) // the IDs of another cluster would not match
	case !saved:
		if err := durable.WriteJSON(ps.path, now); err != nil {
			ps.unsaved = fmt.Errorf("store which peers are encrypted: %w", err)
		}
	}
}

// switchingLinks returns the links that pairs are switching to.
func switchingLinks(s State) (links []Link) {
	for _, p := range s.Peers {
		if p.pair.Switching && !p.Down {
			links = append(links, Link{Peer: p.Addr.WithZone(""), Encrypted: p.wantsEncryption()})
		}
	}
	return links
}

// advance returns the pair after the link that it is switching to has carried the largest packets in both directions.
func (p pair) advance(to Link, peerEncrypts bool) pair {
	p.Switching = p.Encrypts != to.Encrypted || peerEncrypts != to.Encrypted
	p.Encrypts = to.Encrypted
	return p
}

// switchPairs probes the links that pairs are switching to, until there are none or ctx ends.
func (o *Overlay) switchPairs(ctx context.Context) {
	const timeout = 2 * time.Second
	pause := tick.Backoff{Min: probe.Interval, Max: 5 * time.Second}
	for {
		o.mu.Lock()
		links := switchingLinks(o.desired())
		o.mu.Unlock()
		if len(links) == 0 {
			return
		}
		probing, cancel := context.WithTimeout(ctx, timeout)
		results, _ := o.responder.Exchange(probing, probe.Plan{Links: links, Rounds: 1}) // reconcile logs why the responder fails
		cancel()
		if !tick.Sleep(ctx, probe.Interval) { // packets on the former way may be slower than the responses
			return
		}
		if o.advancePairs(results) {
			pause.Reset()
		} else if !tick.Sleep(ctx, pause.Next()) {
			return
		}
	}
}

// advancePairs applies the results of probes, and reports whether a pair has changed.
func (o *Overlay) advancePairs(results map[Link]ProbeResult) (changed bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	s := o.desired()
	for i, p := range s.Peers {
		to := Link{Peer: p.Addr.WithZone(""), Encrypted: p.wantsEncryption()}
		if !p.pair.Switching || results[to].Full.Answered == 0 {
			continue
		}
		next := p.pair.advance(to, results[to].PeerEncrypts)
		if next.Encrypts != p.pair.Encrypts {
			o.cfg.Logger.Info("encryption to a peer changed", "peer", p.Addr, "encrypted", next.Encrypts)
		}
		s.Peers[i].pair, changed = next, changed || next != p.pair
	}
	if changed {
		o.pairs.remember(s)
		_ = o.reconcile(false) // Run retries what failed
	}
	return changed
}
