package target

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/meshd/features/backups/filestore"
	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// listsDir has a directory for each repository, with a file for each backup. No file is rewritten, so writers need no agreement.
	listsDir = ownDir + "backups/"
	// maxEntries limits the backups of a repository.
	maxEntries = 100_000
	// parallelReads is how many small files are read at once.
	parallelReads = 8
)

// Backup is an accepted backup.
type Backup struct {
	store.VolumeBackup
	// Volume, Service and Hostname are those of store.Repository.
	Volume   string
	Service  string `json:",omitempty"`
	Hostname string `json:",omitempty"`
	// Node is the host name of the node that had the volume.
	Node string `json:",omitempty"`
	// Foreign is set by List if another cluster has made the backup, or this one before it was restored.
	Foreign bool `json:"-"`
	// unrelated is set if that cluster has another ID.
	unrelated bool
}

// entry is a file of a list. Its name has a number that orders the backups whatever the clocks said.
type entry struct {
	Backup
	Writer string

	file   string
	number uint64
	// damaged is set if only the name is known.
	damaged bool
}

func entryName(path string, number uint64, id string) string {
	return fmt.Sprintf("%s%s/%010d-%s", listsDir, path, number, id)
}

// parseName is the inverse of entryName. It reports false for all other names.
func parseName(name string) (e entry, ok bool) {
	path, rest, _ := strings.Cut(strings.TrimPrefix(name, listsDir), "/")
	digits, id, _ := strings.Cut(rest, "-")
	number, err := strconv.ParseUint(digits, 10, 32)
	e.file, e.number, e.Repository, e.ID = name, number, path, id
	return e, err == nil && validPath(path) && validID(id) && name == entryName(path, number, id)
}

// decode returns the entry with the content of its file.
func (e entry) decode(data []byte) entry {
	full := e
	if json.Unmarshal(data, &full) != nil || full.ID != e.ID || full.Repository != e.Repository || full.Volume == "" || full.Size < 0 || encode(full) == nil {
		e.damaged = true
		return e
	}
	return full
}

// List returns the backups of a repository in the order in which they were made. It reads the target, and works on any manager.
func (s *Server) List(ctx context.Context, path string) ([]Backup, error) {
	t, err := s.open(ctx)
	if err != nil {
		return nil, err
	}
	entries, err := s.entries(ctx, t, path)
	return t.backups(entries), err
}

func (t target) backups(entries []entry) (list []Backup) {
	for _, e := range entries {
		if !e.damaged { // checks report the others
			e.Foreign, e.unrelated = e.Writer != t.writer, !strings.HasPrefix(e.Writer, t.cluster)
			list = append(list, e.Backup)
		}
	}
	return list
}

// Newest returns the last backup of this cluster in a list, or else the last from before its restore, or else the last of any. It
// reports false for an empty list.
func Newest(list []Backup) (newest Backup, ok bool) {
	for _, b := range list {
		if !ok || b.distance() <= newest.distance() {
			newest, ok = b, true
		}
	}
	return newest, ok
}

func (b Backup) distance() int {
	switch {
	case b.unrelated:
		return 2
	case b.Foreign:
		return 1
	}
	return 0
}

// entries returns the list of a repository.
func (s *Server) entries(ctx context.Context, t target, path string) ([]entry, error) {
	if !validPath(path) {
		return nil, fmt.Errorf("%.100q is not the path of a repository", path)
	}
	names, err := t.names(ctx, listsDir+path+"/", maxEntries)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	cached := s.lists[path]
	s.mu.Unlock()
	entries, err := t.readEntries(ctx, names, cached)
	if err != nil {
		return nil, err
	}
	cached = map[string]entry{}
	for _, e := range entries {
		cached[e.file] = e
	}
	compare(entries, s.summary(path).Accepted)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lists[path] = cached
	return entries, nil
}

func (t target) readEntries(ctx context.Context, names []string, cached map[string]entry) ([]entry, error) {
	entries := make([]entry, len(names))
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(parallelReads)
	for i, name := range names {
		if e, ok := cached[name]; ok && !e.damaged {
			entries[i] = e
		} else if e, ok := parseName(name); ok {
			reads.Go(func() error {
				data, err := filestore.Read(ctx, t.files, name, maxSmall)
				if errors.Is(err, fs.ErrNotExist) { // it has just expired
					return nil
				}
				entries[i] = e.decode(data)
				return err
			})
		}
	}
	err := reads.Wait()
	return slices.DeleteFunc(entries, func(e entry) bool { return e.file == "" }), err
}

func listed(entries []entry, id string) bool {
	return slices.ContainsFunc(entries, func(e entry) bool { return e.ID == id })
}

// addEntry appends a backup to a list, unless it is there.
func (t target) addEntry(ctx context.Context, entries []entry, b Backup) error {
	if listed(entries, b.ID) {
		return nil
	}
	e := entry{Backup: b, Writer: t.writer, number: 1}
	if len(entries) > 0 {
		e.number += entries[len(entries)-1].number
	}
	name, data := entryName(b.Repository, e.number, b.ID), encode(e)
	if _, ok := parseName(name); !ok || len(data) > maxSmall || e.decode(data).damaged || len(entries) >= maxEntries {
		return fmt.Errorf("the backup is invalid, or the volume has %d of them", maxEntries)
	}
	return t.files.Put(ctx, name, data)
}
