package store

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"iter"
	"strings"
	"time"
)

// At level 1, files and blocks had no kinds of their own. This file reads that form, which old logs, snapshots and backups have,
// and lets package migrate convert it.
//
// Cluster.BlockedNodes contains the first blocked nodes. Each further one, and each file, is a Spec without a service:
//
//	              block                                     file
//	Number        hash of the node ID                       hash of "file:" and the key
//	RegistryAuth  the node ID, a space, the last day (UTC)  "file:", the key, a colon, the value in base64

// filePrefix begins the text of a file. It is also the value of all files in the index, where it sorts behind all days.
const filePrefix = "file:"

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

// OldForms returns the Specs that contain a file or a block.
func (v *View) OldForms() iter.Seq[*Spec] {
	return func(yield func(*Spec) bool) {
		for _, specs := range v.oldForms() {
			for _, s := range specs {
				if !yield(s) {
					return
				}
			}
		}
	}
}

// Convert replaces one of the OldForms with an object of its own kind.
func (t *Tx) Convert(s *Spec) error {
	if strings.HasPrefix(s.RegistryAuth, filePrefix) {
		return t.convertFile(s)
	}
	id, end := oldBlockOf(s)
	last, err := time.Parse(time.DateOnly, end)
	if err != nil {
		return fmt.Errorf("convert the block of node %s: %w", id, err)
	}
	t.Remove(s)
	t.ExtendBlock(id, last.Add(24*time.Hour-time.Second))
	return nil
}

func (t *Tx) convertFile(s *Spec) error {
	old, _ := oldFileOf(s)
	f, ok := t.File(old.Key) // the newer one, if both forms exist
	if !ok {
		return fmt.Errorf("convert spec %s: it is not a valid file", s.Key())
	}
	value, err := f.Value()
	if err != nil {
		return fmt.Errorf("convert file %s: %w", f.Key, err)
	}
	t.putFile(&file{Path: f.Key, Value: value, Modified: f.Modified})
	return nil
}

// ExtendBlock blocks a node at least until a time.
func (t *Tx) ExtendBlock(nodeID string, until time.Time) {
	if b := blockTable.in(t.View).get(nodeID); b == nil || b.Until.Before(until) {
		t.Save(&block{NodeID: nodeID, Until: until})
	}
}
