package store

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
)

// Snapshot returns a function that writes the state at the time of the call. Only writing is
// slow.
func (s *Store) Snapshot() func(io.Writer) error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	index, level, objects := s.view.index, s.view.Level(), s.view.objects()
	edits, unknown := maps.Clone(s.view.edits), maps.Clone(s.view.unknown)
	return func(w io.Writer) error {
		enc := json.NewEncoder(w)
		if err := enc.Encode(snapshotHeader{Format: level, Index: index, Objects: len(objects)}); err != nil {
			return err
		}
		for _, o := range objects {
			id := objectID{o.Kind(), o.Key()}
			row := snapshotRow{Kind: o.Kind(), Body: o, Edited: edits[id], Foreign: unknown[id]}
			if err := enc.Encode(row); err != nil {
				return err
			}
		}
		return nil
	}
}

type snapshotHeader struct {
	// Format is the level of the cluster, so that versions of meshd below it refuse the snapshot.
	Format  Level
	Index   uint64
	Objects int
}

type snapshotRow struct {
	Kind Kind
	Body any
	// Edited is the object's entry in View.edits.
	Edited uint64 `json:",omitempty"`
	// Foreign are the fields of Body with content that the writer of the snapshot did not know.
	// They replace those in Body.
	Foreign unknownFields `json:",omitempty"`
}

// restore adds an object from a snapshot to the view.
func (v *View) restore(row snapshotRow, body []byte) error {
	o, unknown, err := decodeObject(row.Kind, body)
	if err != nil {
		return err
	}
	if len(row.Foreign) > 0 {
		still, err := setFields(o, row.Foreign)
		if err != nil {
			return err
		}
		// Both can have unknown fields if the writer had a later version and did not know all fields either.
		maps.DeleteFunc(unknown, func(name string, _ unknownField) bool { _, replaced := row.Foreign[name]; return replaced })
		if unknown == nil {
			unknown = unknownFields{}
		}
		maps.Copy(unknown, still)
	}
	v.put(o)
	v.noteFile(v.index, nil, o)
	id := objectID{row.Kind, o.Key()}
	if len(unknown) > 0 {
		v.unknown[id] = unknown
	}
	if row.Edited != 0 {
		v.edits[id] = row.Edited
	}
	return nil
}

// Restore replaces the state with a snapshot. It closes all watchers, which then have to read
// the state again.
func (s *Store) Restore(r io.Reader) error {
	dec := json.NewDecoder(r)
	var h snapshotHeader
	if err := dec.Decode(&h); err != nil {
		return fmt.Errorf("store: read snapshot: %w", err)
	}
	if h.Format < Oldest || h.Format > Capability {
		return fmt.Errorf("store: snapshot has format %d, this version reads up to %d: upgrade meshd", h.Format, Capability)
	}
	v := newView()
	v.index, v.changed, v.files.changed = h.Index, h.Index, h.Index
	for i := range h.Objects {
		var body json.RawMessage
		row := snapshotRow{Body: &body}
		if err := dec.Decode(&row); err != nil {
			return fmt.Errorf("store: read object %d of %d of the snapshot: %w", i, h.Objects, err)
		}
		if err := v.restore(row, body); err != nil {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.view = v
	s.closeAllLocked()
	return nil
}

// Advance gives all objects the version index, and the store itself, too. It is for a state that was restored from a backup and
// continues with higher versions than any that nodes and clients may have seen. The store must not have watchers.
func (s *Store) Advance(index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, old := range s.view.objects() {
		o := old.clone()
		o.meta().Version.Index = index
		s.view.put(o)
	}
	clear(s.view.edits)
	s.view.index, s.view.changed, s.view.files.changed = index, index, index
}
