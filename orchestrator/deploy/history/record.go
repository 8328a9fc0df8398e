// Package history records the deploys of stacks, and rolls a stack back to an earlier deploy.
//
// [Book.Open] begins a deploy, which stays open while a client sends the stack. [Book.Close] records the state of the
// stack at that moment. The specs are stored as separate objects that deploys share, so a stack may be larger than a
// raft log entry. On the leader, [Loop] stores the result of each deploy.
//
// If a docker client is killed between two services, its deploy looks complete. The remaining services then get the new
// secrets and configs with their old images. A change of a single object, such as scaling a service, adds no deploy.
// The next deploy records it as drift ([Drift]).
package history

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes/renames"
)

// Book is the history of all stacks.
type Book struct {
	Store    *store.Store
	Proposer store.Proposer
}

// transact also repeats a transaction if another manager has just stored the same number or revision.
func (b Book) transact(ctx context.Context, fn func(*store.Tx) error) error {
	for {
		err := store.Transact(ctx, b.Store, b.Proposer, fn)
		if ctx.Err() != nil || !errors.Is(err, store.ErrNameConflict) && !errors.Is(err, store.ErrExists) {
			return err
		}
	}
}

// Open begins a deploy with the ID, stack and author of d. If the stack runs but has no history, its state is recorded first.
func (b Book) Open(ctx context.Context, d store.Deploy) error {
	var unrecorded bool
	b.Store.View(func(v *store.View) {
		unrecorded = len(v.DeploysOf(d.Stack)) == 0 && len(Services(v, d.Stack)) > 0
		if !v.Deploying(d.Stack) {
			d.Drift = Drift(v, d.Stack)
		}
	})
	if unrecorded {
		before := store.Deploy{ID: store.NewID(), Stack: d.Stack}
		if err := b.open(ctx, before); err != nil {
			return err
		}
		if err := b.Close(ctx, before.ID, true); err != nil {
			return err
		}
	}
	return b.open(ctx, d)
}

func (b Book) open(ctx context.Context, d store.Deploy) error {
	return b.transact(ctx, func(tx *store.Tx) error {
		if tx.Deploy(d.ID) != nil {
			return nil
		}
		previous := last(tx.DeploysOf(d.Stack))
		if next := *previous; Unfinished(tx.View, previous) != next.Unfinished {
			next.Unfinished = !next.Unfinished
			tx.Update(&next)
		}
		d.Number, d.Open = previous.Number+1, true
		tx.Create(new(d))
		return nil
	})
}

// Renew keeps the leader from closing a deploy for another Lease.
func (b Book) Renew(ctx context.Context, id string) error {
	return b.transact(ctx, func(tx *store.Tx) error {
		if d := tx.Deploy(id); d != nil && d.Open {
			tx.Update(d)
		}
		return nil
	})
}

// IsOpen reports whether a deploy exists and is open.
func (b Book) IsOpen(id string) (open bool) {
	b.Store.View(func(v *store.View) { open = v.Deploy(id) != nil && v.Deploy(id).Open })
	return open
}

// Close ends a deploy if it is open. complete says that the whole stack has arrived.
func (b Book) Close(ctx context.Context, id string, complete bool) error {
	for b.IsOpen(id) {
		err := b.transact(ctx, func(tx *store.Tx) error {
			if d := tx.Deploy(id); d != nil && d.Open {
				next := *d
				next.Open, next.Incomplete, next.Files = false, !complete, fileVersions(tx.View, d.Stack)
				if recordServices(tx, &next) {
					addEntry(tx, &next)
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// recordServices stores the specs of a stack and names them in d. It returns false if more are left for another batch.
func recordServices(tx *store.Tx, d *store.Deploy) bool {
	d.Services, d.Networks = map[string]string{}, map[string]string{}
	written := 0
	for _, s := range renames.WithoutRivals(tx.View, d, Services(tx.View, d.Stack)) {
		r, size := revisionOf(specAfter(tx.View, d, s))
		if version := tx.Spec(s.ID, s.SpecVersion); version != nil {
			r.RegistryAuth = version.RegistryAuth
		}
		switch old := tx.Revision(r.Digest); {
		case old != nil:
			next := *old
			next.RegistryAuth = r.RegistryAuth
			tx.Update(&next) // also conflicts with its removal
		case written > 0 && written+size > store.MaxBatch/2:
			return false
		default:
			written += size + len(r.RegistryAuth)
			tx.Create(r)
		}
		d.Services[s.Spec.Name] = r.Digest
		sent := s.SentIn == d.ID && !slices.Contains(d.Unsent, s.Spec.Name)
		if sent || d.Restores != 0 && s.UpdateStatus != nil && s.UpdateStatus.CompletedAt == nil {
			d.Awaits = append(d.Awaits, s.Spec.Name)
		} else if digestOf(s.Spec) != r.Digest {
			d.Rotated = append(d.Rotated, s.Spec.Name)
		}
		for _, a := range s.Spec.TaskTemplate.Networks {
			if n := tx.Network(a.Target); n != nil {
				d.Networks[n.ID] = n.Spec.Name
			}
		}
	}
	slices.Sort(d.Awaits)
	d.Unsent = nil
	return true
}

// revisionOf returns the part of a spec that a stack file decides, and its size in bytes.
func revisionOf(s swarm.ServiceSpec) (*store.Revision, int) {
	s = elastic.Resized(s, 1)
	s.Labels, s.TaskTemplate.ForceUpdate = label.WithoutTranslated(s.Labels), 0
	delete(s.Labels, label.Restarted)
	data, _ := json.Marshal(s) // the spec has arrived as JSON
	sum := sha256.Sum256(data)
	return &store.Revision{Digest: hex.EncodeToString(sum[:16]), Spec: s}, len(data)
}

func digestOf(s swarm.ServiceSpec) string {
	r, _ := revisionOf(s)
	return r.Digest
}

// addEntry makes d the newest entry, and removes the oldest ones. It drops a deploy that repeats the last one, so that a script that
// deploys every minute does not push the others out.
func addEntry(tx *store.Tx, d *store.Deploy) {
	entries := Entries(tx.View, d.Stack)
	previous := last(entries)
	d.Changed = differing(previous.Services, d.Services)
	for _, id := range differing(previous.Files, d.Files) {
		if name := FileName(tx.View, id); name != "" {
			d.Changed = append(d.Changed, name)
		}
	}
	d.Changed = append(d.Changed, d.Drift...) // those that equal the previous deploy again were changed back by d
	switch {
	case len(d.Changed) > 0, previous.Incomplete && !d.Incomplete:
	case !blocks(tx.View, d):
		retry(tx, previous, d)
		tx.Remove(d)
		return
	case previous.Incomplete && !blocks(tx.View, previous): // d takes its place
		tx.Remove(previous)
		entries = entries[:len(entries)-1]
	}
	if previous.Incomplete { // d rolls out those changes, and fails if they do
		d.Changed = append(d.Changed, previous.Changed...)
	}
	slices.Sort(d.Changed)
	d.Changed = slices.Compact(d.Changed)
	if previous.Number > d.Number { // it began later, and ended sooner
		d.Number = last(tx.DeploysOf(d.Stack)).Number + 1
	}
	tx.Update(d)
	for _, old := range entries[:max(0, len(entries)+1-limits.Deploys)] {
		tx.Remove(old)
	}
}

// retry has the leader judge an entry again that has not succeeded, if d repeats all of it.
func retry(tx *store.Tx, entry, d *store.Deploy) {
	unsent := slices.ContainsFunc(entry.Awaits, func(name string) bool { return !slices.Contains(d.Awaits, name) })
	if (entry.Result == store.Failed || entry.Result == store.Replaced) && !d.Incomplete && !unsent {
		next := *entry
		next.Awaits, next.Result, next.Why, next.Retried = d.Awaits, store.Pending, "", time.Now().UTC()
		tx.Update(&next)
	}
}

// differing returns the keys that only one map has, or whose values differ.
func differing[V comparable](a, b map[string]V) (keys []string) {
	for k, x := range a {
		if y, found := b[k]; !found || x != y {
			keys = append(keys, k)
		}
	}
	for k := range b {
		if _, found := a[k]; !found {
			keys = append(keys, k)
		}
	}
	return keys
}

// Entries returns the closed deploys of a stack, oldest first.
func Entries(v *store.View, stack string) []*store.Deploy {
	return slices.DeleteFunc(v.DeploysOf(stack), func(d *store.Deploy) bool { return d.Open })
}

// Services returns the services of a stack.
func Services(v *store.View, stack string) []*store.Service {
	return slices.DeleteFunc(v.Services(), func(s *store.Service) bool { return s.Stack() != stack })
}

// last returns the last deploy, or an empty one if there is none.
func last(all []*store.Deploy) *store.Deploy {
	if len(all) == 0 {
		return &store.Deploy{}
	}
	return all[len(all)-1]
}
