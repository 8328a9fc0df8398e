package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
)

// phase says how far an operation has got on this node.
type phase string

const (
	staging    phase = ""
	installing phase = "installing"
	installed  phase = "installed"
	ended      phase = "ended"
)

// record is what the node remembers of an operation. Its maps are by the names of volumes, and are replaced instead of changed.
type record struct {
	Phase phase `json:",omitempty"`
	// Created is the time of the operation by the leader's clock, and Saved that of the record by this node's.
	Created, Saved time.Time
	// Ready has the staging copies that are complete and synced.
	Ready map[string]ready `json:",omitempty"`
	// Sent has the stamps of the volumes at their last pass to another node.
	Sent map[string]string `json:",omitempty"`
	// Replaced has the new names of the data that an install replaces, and Retired those of stale copies.
	Replaced map[string]string `json:",omitempty"`
	Retired  map[string]string `json:",omitempty"`
	// Left has the stale copies that are completely set aside.
	Left map[string]bool `json:",omitempty"`
	// Changed is as in Aside.
	Changed bool `json:",omitempty"`
}

// ready describes a staging copy that can be installed.
type ready struct {
	Spec storage.VolumeSpec
	// Stamp is that of the source, if this is a move.
	Stamp string `json:",omitempty"`
	// Inode identifies the directory, also after it was renamed.
	Inode uint64
}

// state is the content of the journal.
type state struct {
	Operations map[string]record
	// Away has the volumes that were set aside because another node has the valid copy, or were lost right after their install.
	Away map[string]bool
	// Disks has the ID of the disk on which each volume was last seen.
	Disks map[string]string `json:",omitempty"`
	// Directories has those of Compose projects, by the names of their volumes.
	Directories map[string]directory `json:",omitempty"`
}

// journal keeps the state in a file. A change takes effect only if it is on the disk.
type journal struct {
	file    string
	writing sync.Mutex
	mu      sync.Mutex
	state   state
	// damage is set if the file could not be read. Any volume may then be incomplete, and any staging copy may be needed.
	damage error
}

func openJournal(file string) *journal {
	j := &journal{file: file}
	err := durable.ReadJSON(file, &j.state)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		j.damage = unavailable("cannot read the journal of volumes (%v): check the volumes of this node, remove %s, and restart meshd", err, file)
	}
	return j
}

// read returns the state, which the caller must not change.
func (j *journal) read() state {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.state
}

func (j *journal) update(change func(*state)) error {
	j.writing.Lock()
	defer j.writing.Unlock()
	next := j.read()
	change(&next)
	if err := durable.WriteJSON(j.file, next); err != nil {
		return fmt.Errorf("write the journal of volumes: %w", err)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.state = next
	return nil
}

func (j *journal) record(op string) record { return j.read().Operations[op] }

// save changes the record of an operation.
func (j *journal) save(op string, change func(*record)) error {
	return j.update(func(s *state) { s.change(op, change) })
}

func (s *state) change(op string, change func(*record)) {
	r := s.Operations[op]
	change(&r)
	r.Saved = time.Now()
	s.Operations = with(s.Operations, op, r)
}

func (j *journal) movedAway(name string) bool { return j.read().Away[name] }

// checkWhole returns an error while a volume is being installed, or if that is unknown.
func (j *journal) checkWhole(name string) error {
	for _, r := range j.read().Operations {
		if _, has := r.Ready[name]; has && r.Phase == installing {
			return unavailable("the new data of volume %s is not completely in place yet; if this lasts, see the log of meshd on its node", name)
		}
	}
	return j.damage
}

// with returns a copy of a map with one more entry.
func with[V any](m map[string]V, key string, value V) map[string]V {
	out := make(map[string]V, len(m)+1)
	maps.Copy(out, m)
	out[key] = value
	return out
}

// without returns a copy of a map without some keys.
func without[V any](m map[string]V, keys ...string) map[string]V {
	out := maps.Clone(m)
	maps.DeleteFunc(out, func(key string, _ V) bool { return slices.Contains(keys, key) })
	return out
}
