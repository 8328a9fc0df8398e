package admission

import (
	"cmp"
	"context"
	"crypto/rand"
	"log/slog"
	"time"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
)

// gossipKeySize is the length of a gossip key in bytes (AES-256).
const gossipKeySize = 32

// Rotation configures the rotation of gossip keys.
type Rotation struct {
	// Life is how long a key is used for encryption. The default is 12 hours.
	Life time.Duration
	// Overlap is how long a new key is distributed before it is used, and how long the old one is
	// kept afterwards. The default is 10 minutes. A node that reaches no manager for longer is
	// excluded from gossip until it does. By then, managers consider it down.
	Overlap time.Duration
}

// next returns the keys for the given time, and the time of the next step. changed is false if
// the keys are up to date. Each step is one commit, so that all nodes take the same steps in the
// same order:
//
//	[old*] -> [new, old*] -> [new*, old] -> [new*]     * encrypts
func (r Rotation) next(keys []store.GossipKey, now time.Time) (next []store.GossipKey, again time.Time, changed bool) {
	if len(keys) == 0 {
		return []store.GossipKey{newGossipKey(now, true)}, now.Add(r.Life), true
	}
	newest := keys[0]
	switch due := newest.Since.Add(r.Overlap); {
	case (!newest.InUse || len(keys) > 1) && now.Before(due):
		return keys, due, false
	case !newest.InUse:
		newest.InUse, newest.Since = true, now
		return append([]store.GossipKey{newest}, keys[1:]...), now.Add(r.Overlap), true
	case len(keys) > 1:
		return keys[:1:1], newest.Since.Add(r.Life), true
	}
	if due := newest.Since.Add(r.Life); now.Before(due) {
		return keys, due, false
	}
	return append([]store.GossipKey{newGossipKey(now, false)}, keys...), now.Add(r.Overlap), true
}

func newGossipKey(now time.Time, use bool) store.GossipKey {
	k := store.GossipKey{Key: make([]byte, gossipKeySize), Since: now.UTC(), InUse: use}
	rand.Read(k.Key) // never fails (crypto/rand)
	return k
}

// GossipKeys is a control loop of the leader. It rotates the gossip keys when they have reached
// their lifetime, and when a node is removed, because it knows them.
type GossipKeys struct {
	store    *store.Store
	proposer store.Proposer
	rotation Rotation
	log      *slog.Logger
	// leaked is set if a removed node knows the current key.
	leaked bool
}

// NewGossipKeys returns a GossipKeys. Zero fields of r mean the defaults.
func NewGossipKeys(s *store.Store, p store.Proposer, r Rotation, log *slog.Logger) *GossipKeys {
	r.Life = cmp.Or(r.Life, 12*time.Hour)
	r.Overlap = cmp.Or(r.Overlap, 10*time.Minute)
	return &GossipKeys{store: s, proposer: p, rotation: r, log: log}
}

// Run runs the loop until ctx ends.
func (k *GossipKeys) Run(ctx context.Context) error { return control.Run(ctx, k.store, k.log, k) }

// Reset implements control.Loop. During a rotation, the former leader may have known that a removed node has the new key.
func (k *GossipKeys) Reset(v *store.View) {
	if c := v.Cluster(); c != nil && len(c.GossipKeys) > 1 {
		k.leaked = true
	}
}

// Observe implements control.Loop.
func (k *GossipKeys) Observe(e store.Event) {
	_, node := e.Old.(*store.Node)
	k.leaked = k.leaked || node && e.New == nil
}

// Round implements control.Loop.
func (k *GossipKeys) Round(ctx context.Context) (again time.Time, err error) {
	changed := false
	rotation := k.rotation
	k.store.View(func(v *store.View) {
		c := v.Cluster()
		if c == nil {
			return
		}
		if settled := len(c.GossipKeys) == 1; k.leaked && settled {
			rotation.Life = 0
		}
		_, again, changed = rotation.next(c.GossipKeys, time.Now())
	})
	if !changed {
		return again, nil // the swarm may not be initialized yet; that commit triggers the next round
	}
	err = store.Transact(ctx, k.store, k.proposer, func(tx *store.Tx) error {
		c := tx.Cluster()
		if c == nil {
			return nil
		}
		keys, at, changed := rotation.next(c.GossipKeys, time.Now())
		if again = at; !changed {
			return nil
		}
		next := *c
		next.GossipKeys = keys
		tx.Update(&next)
		return nil
	})
	if err == nil {
		k.leaked = k.leaked && rotation.Life != 0
		k.log.Debug("gossip key rotation advanced", "next", again)
	}
	return again, err
}
