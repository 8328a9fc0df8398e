package pull

import (
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/meshd/meshd/internal/durable"
)

// record is a set of names in a file, one on each line. Errors are only logged: if a name is lost, its image stays.
type record struct {
	file string
	log  *slog.Logger

	mu    sync.Mutex
	set   map[string]bool
	saved string
}

func openRecord(file string, log *slog.Logger) *record {
	data, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("cannot read the list of pulled images", "error", err)
	}
	r := &record{file: file, log: log, set: map[string]bool{}, saved: string(data)}
	for name := range strings.FieldsSeq(r.saved) {
		r.set[name] = true
	}
	return r
}

func (r *record) all() map[string]bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.set)
}

func (r *record) add(names ...string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range names {
		r.set[name] = true
	}
	r.saveLocked()
}

func (r *record) forget(names ...string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range names {
		delete(r.set, name)
	}
	r.saveLocked()
}

// saveLocked writes the file if it is outdated, also because an earlier write has failed.
func (r *record) saveLocked() {
	text := strings.Join(slices.Sorted(maps.Keys(r.set)), "\n")
	if text == r.saved {
		return
	}
	if err := durable.WriteFile(r.file, []byte(text)); err != nil {
		r.log.Warn("cannot save the list of pulled images", "error", err)
		return
	}
	r.saved = text
}
