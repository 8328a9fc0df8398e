package store

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// Below LevelKinds, files and blocks have no kinds of their own, because managers of LevelFirst would halt at them. This file
// reads and writes the form that those managers know, and migrates it.
//
// Cluster.BlockedNodes contains the first blocked nodes. Each further one, and each file, is a Spec without a service:
//
//	              block                                     file
//	Number        hash of the node ID                       hash of "file:" and the key
//	RegistryAuth  the node ID, a space, the last day (UTC)  "file:", the key, a colon, the value in base64

const (
	// maxListedNodes limits the nodes in Cluster.BlockedNodes, because each change writes the whole list. Each takes about 60 bytes.
	maxListedNodes = 256
	// filePrefix begins the text of a file. It is also the value of all files in the index, where it sorts behind all days.
	filePrefix = "file:"
)

// oldFormOf returns the value of a Spec in the index specByOldForm: filePrefix for a file, and the last day for a block.
func oldFormOf(s *Spec) []string {
	switch {
	case s.ServiceID != "":
		return nil
	case strings.HasPrefix(s.RegistryAuth, filePrefix):
		return one(filePrefix)
	}
	_, end := oldBlockOf(s)
	return one(end)
}

func (v *View) oldForms() map[string]map[string]*Spec {
	return specTable.in(v).unscoped().index(specByOldForm)
}

func (v *View) oldFiles() map[string]*Spec { return v.oldForms()[filePrefix] }

func specNumber(text string) uint64 {
	sum := sha256.Sum256([]byte(text))
	return binary.BigEndian.Uint64(sum[:])
}

// oldFileOf is FileOf for the old form.
func oldFileOf(o Object) (f File, ok bool) {
	s, ok := o.(*Spec)
	if !ok || s.ServiceID != "" {
		return File{}, false
	}
	text, ok := strings.CutPrefix(s.RegistryAuth, filePrefix)
	end := strings.LastIndexByte(text[:min(len(text), MaxFileKey+1)], ':') // base64 has none, and may be long
	if !ok || end < 0 {
		return File{}, false
	}
	value := text[end+1:]
	return File{
		Key: text[:end], Version: s.Version.Index, Modified: s.UpdatedAt,
		size:  base64.RawStdEncoding.DecodedLen(len(strings.TrimRight(value, "="))),
		value: func() ([]byte, error) { return base64.StdEncoding.DecodeString(value) },
	}, true
}

// oldFile returns the Spec that contains a file, or nil if there is none.
func (v *View) oldFile(key string) Object {
	if len(v.oldFiles()) == 0 {
		return nil
	}
	o := v.lookup(KindSpec, SpecKey("", specNumber(filePrefix+key)))
	if f, ok := oldFileOf(o); !ok || f.Key != key {
		return nil
	}
	return o
}

func (t *Tx) putOldFile(key string, value []byte) error {
	s := &Spec{Number: specNumber(filePrefix + key), RegistryAuth: filePrefix + key + ":" + base64.StdEncoding.EncodeToString(value)}
	if t.Spec("", s.Number) != nil && t.oldFile(key) == nil {
		return fmt.Errorf("key %.100q has the number of another object: %w", key, ErrExists)
	}
	t.Save(s)
	return nil
}

// oldBlockOf returns the node that a Spec blocks, and the last day of the block.
func oldBlockOf(s *Spec) (nodeID, end string) {
	nodeID, end, _ = strings.Cut(s.RegistryAuth, " ")
	return nodeID, end
}

func (v *View) blockedInOldForm(nodeID string) bool {
	if c := v.Cluster(); c != nil {
		if _, listed := c.BlockedNodes[nodeID]; listed {
			return true
		}
	}
	if forms := v.oldForms(); len(forms) == 0 || len(forms) == 1 && forms[filePrefix] != nil {
		return false // the usual case; managers ask twice a second for each open request
	}
	s := v.Spec("", specNumber(nodeID))
	return s != nil && strings.HasPrefix(s.RegistryAuth, nodeID+" ")
}

func (t *Tx) blockInOldForm(now, until time.Time, nodeIDs []string) {
	c := t.Cluster()
	if c == nil {
		return
	}
	removeExpired(t, t.oldForms(), now, func(s *Spec) bool {
		id, _ := oldBlockOf(s)
		return slices.Contains(nodeIDs, id)
	})
	listed := map[string]time.Time{}
	maps.Copy(listed, c.BlockedNodes)
	maps.DeleteFunc(listed, func(_ string, end time.Time) bool { return !end.After(now) })
	if len(listed)+len(nodeIDs) > maxListedNodes {
		for _, id := range nodeIDs {
			t.Save(&Spec{Number: specNumber(id), RegistryAuth: id + " " + day(until)})
		}
		return
	}
	for _, id := range nodeIDs {
		listed[id] = until.UTC()
	}
	next := *c
	next.BlockedNodes = listed
	t.Update(&next)
}

// Limits of one step of the migration: the number of files or blocks, and the size of the files in bytes. A larger file is moved alone.
const maxMigrated, maxMigratedBytes = 250, MaxBatch / 4

// Migrate moves some files or blocks to their own kinds, if the level allows that. The migration is complete when it adds no
// change. No old form is removed before the new object exists, so every state has all files and blocks.
func (t *Tx) Migrate() error {
	switch {
	case t.Level() < LevelKinds:
		return nil
	case len(t.Cluster().BlockedNodes) > 0:
		t.migrateListedNodes()
		return nil
	case len(t.oldFiles()) > 0:
		return t.migrateFiles()
	}
	return t.migrateBlocks()
}

// migrateListedNodes keeps the list until all of its nodes have blocks, because the rest of it may not fit into a batch.
func (t *Tx) migrateListedNodes() {
	next := *t.Cluster()
	for id, until := range next.BlockedNodes {
		if t.Len() >= maxMigrated {
			return
		}
		t.extendBlock(id, until)
	}
	next.BlockedNodes = nil
	t.Update(&next)
}

func (t *Tx) migrateBlocks() error {
	count := 0
	for _, specs := range t.oldForms() {
		for _, s := range specs {
			if count++; count > maxMigrated {
				return nil
			}
			id, end := oldBlockOf(s)
			last, err := time.Parse(time.DateOnly, end)
			if err != nil {
				return fmt.Errorf("migrate the block of node %s: %w", id, err)
			}
			t.Remove(s)
			t.extendBlock(id, last.Add(24*time.Hour-time.Second))
		}
	}
	return nil
}

// extendBlock blocks a node at least until a time.
func (t *Tx) extendBlock(nodeID string, until time.Time) {
	if b := blockTable.in(t.View).get(nodeID); b == nil || b.Until.Before(until) {
		t.Save(&block{NodeID: nodeID, Until: until})
	}
}

func (t *Tx) migrateFiles() error {
	count, size := 0, 0
	for _, s := range t.oldFiles() {
		old, _ := oldFileOf(s)
		f, ok := t.File(old.Key) // the newer one, if both forms exist
		if !ok {
			return fmt.Errorf("migrate spec %s: it is not a valid file", s.Key())
		}
		if count, size = count+1, size+f.size; count > maxMigrated || count > 1 && size > maxMigratedBytes {
			break
		}
		value, err := f.Value()
		if err != nil {
			return fmt.Errorf("migrate file %s: %w", f.Key, err)
		}
		t.putFile(&file{Path: f.Key, Value: value, Modified: f.Modified})
	}
	return nil
}
