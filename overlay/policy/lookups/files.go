package lookups

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/meshd/meshd/internal/durable"
)

// Each task has a file. It is not synced, since a power cut also ends the containers.

const extension = ".json"

func (t *Table) path(k *task) string { return filepath.Join(t.cfg.Dir, url.PathEscape(k.ID)+extension) }

// load reads the files, and removes those that are damaged.
func (t *Table) load() error {
	files, err := os.ReadDir(t.cfg.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, f := range files {
		if path := filepath.Join(t.cfg.Dir, f.Name()); filepath.Ext(path) == extension {
			err = errors.Join(err, t.loadFile(path))
		} else {
			_ = os.Remove(path) // of an interrupted save
		}
	}
	return err
}

func (t *Table) loadFile(path string) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	k := &task{hasFile: true}
	if err := json.Unmarshal(data, k); err != nil {
		return errors.Join(fmt.Errorf("%s: %w", path, err), os.Remove(path))
	}
	t.tasks[k.ID] = k
	return nil
}

// Save writes all tasks with their current rules, by which the next daemon decides until its filter has a state.
func (t *Table) Save() error {
	t.kernel.Lock()
	defer t.kernel.Unlock()
	for _, k := range t.tasks {
		if err := t.save(k); err != nil {
			return fmt.Errorf("save DNS lookups: %w", err)
		}
	}
	return nil
}

// saveOrWarn saves a task that has changed. A full disk must not stop lookups. The caller holds t.kernel.
func (t *Table) saveOrWarn(k *task) {
	t.mu.Lock()
	dirty := k.dirty
	t.mu.Unlock()
	if !dirty && !k.unsaved {
		return
	}
	err := t.save(k)
	if err != nil && !k.unsaved {
		t.cfg.Logger.Warn("cannot save DNS lookups", "task", k.ID, "error", err)
	}
	k.unsaved = err != nil
}

// save replaces a task's file. The caller holds t.kernel.
func (t *Table) save(k *task) error {
	t.mu.Lock()
	saved := task{Task: k.Task, Assigned: k.Assigned, Entries: slices.Clone(k.Entries)}
	k.dirty, k.hasFile, k.saved = false, true, time.Now()
	t.mu.Unlock()
	if k.Workload != nil {
		saved.Workload = new(*k.Workload)
		saved.Workload.Addresses = nil
	}
	data, err := json.Marshal(saved)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(t.cfg.Dir, 0o700); err != nil {
		return err
	}
	return durable.ReplaceUnsynced(t.path(k), data)
}

func (t *Table) removeFile(k *task) {
	if k.hasFile {
		_ = os.Remove(t.path(k)) // otherwise the next daemon does
	}
}
