package dataplane

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/overlay/policy/enforce"
)

// policyFiles keeps the state of network policy for the next daemon. The whole state changes with each task in the cluster, so it is kept
// in the run directory. The disk has only the local containers: after a reboot, they reach no others until a manager responds.
type policyFiles struct {
	whole, local policyFile
}

func newPolicyFiles(runDir, stateDir string, log *slog.Logger) *policyFiles {
	const name = "policy.json"
	return &policyFiles{policyFile{path: filepath.Join(runDir, name), log: log}, policyFile{path: filepath.Join(stateDir, "local-"+name), log: log}}
}

// load returns the zero state if there was no policy, and an error if the rules are lost.
func (f *policyFiles) load() (policy.State, error) {
	if s, err := f.whole.load(); err == nil {
		return s, nil
	}
	s, err := f.local.load()
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return s, err
}

// save depends on the disk only if there are containers that were started by hand. After a reboot, the engine may start those without a
// manager. Tasks wait for one.
func (f *policyFiles) save(s policy.State) error {
	local := enforce.LocalPart(s)
	byHand := slices.ContainsFunc(local.Workloads, func(w *policy.Workload) bool { return w.Kind == policy.Container })
	wholeErr, localErr := f.whole.save(s, false), f.local.save(local, byHand)
	if !byHand && f.whole.saved != nil {
		return nil
	}
	return errors.Join(wholeErr, localErr)
}

// policyFile is a file with a state. It exists only if that has a policy.
type policyFile struct {
	path string
	log  *slog.Logger
	// saved is nil if the content is not known.
	saved   *policy.State
	failing bool
}

func (f *policyFile) load() (s policy.State, err error) {
	data, err := os.ReadFile(f.path)
	if err != nil {
		return s, err
	}
	if err := json.Unmarshal(data, &s); err != nil {
		return policy.State{}, fmt.Errorf("%s: %w", f.path, err)
	}
	return s, nil
}

// save empties the file if it cannot replace it. That works on a full disk, and tells the next daemon that the rules are lost.
func (f *policyFile) save(s policy.State, sync bool) error {
	if f.saved != nil && f.saved.Equal(s) {
		return nil
	}
	if err := f.replace(s, sync); err != nil {
		if !f.failing {
			f.log.Warn("cannot save network policy, after a restart containers will wait for a manager", "error", err)
		}
		f.saved, f.failing = nil, true
		return f.empty(sync)
	}
	f.saved, f.failing = &s, false
	return nil
}

func (f *policyFile) replace(s policy.State, sync bool) error {
	if !enforce.Needed(s) {
		if _, err := os.Lstat(f.path); errors.Is(err, fs.ErrNotExist) { // on a read-only disk, Remove would fail
			return nil
		}
		return errors.Join(os.Remove(f.path), durable.SyncDir(filepath.Dir(f.path)))
	}
	data, err := json.Marshal(s)
	if err != nil {
		return err
	}
	if sync {
		return durable.WriteFile(f.path, data)
	}
	return durable.ReplaceUnsynced(f.path, data)
}

func (f *policyFile) empty(sync bool) error {
	file, err := os.OpenFile(f.path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	if sync {
		err = errors.Join(file.Sync(), durable.SyncDir(filepath.Dir(f.path)))
	}
	return errors.Join(err, file.Close())
}
