package setup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/doctor"
)

// Setup applies steps to this machine, and undoes them.
type Setup struct {
	// Record is the path of the file that lists the applied steps.
	Record string
	// Run runs a command.
	Run func(ctx context.Context, args ...string) error
	// HasLiveRestore reports whether the engine has live-restore on.
	HasLiveRestore func(ctx context.Context) (bool, error)
	// Show is called with the title of each step before it is applied or undone.
	Show func(title string)
}

// DefaultRecord is the path of the record. It is in the state directory, because there is nothing left to undo once the package and
// its state are purged.
const DefaultRecord = "/var/lib/meshd/setup.json"

// New returns the Setup of this machine.
func New(show func(title string)) Setup {
	return Setup{
		Record: DefaultRecord, Run: run, Show: show,
		HasLiveRestore: func(ctx context.Context) (bool, error) { return doctor.HasLiveRestore(ctx, engineSocket()) },
	}
}

// Apply applies the steps in order. If a step fails, Apply undoes that step and stops. A step that cannot be undone completely
// stays in the record, so that Undo can retry it.
func (s Setup) Apply(ctx context.Context, steps []Step) error {
	done, err := s.read()
	if err != nil {
		return err
	}
	for _, step := range steps {
		s.Show(step.Title)
		if step, err = withBefore(step); err != nil {
			return err
		}
		// Record the step first, so that Undo can restore the files after a crash.
		if err := s.write(append(done, step)); err != nil {
			return err
		}
		if err := s.apply(ctx, step); err != nil {
			undone := s.undo(context.WithoutCancel(ctx), step)
			if undone == nil {
				undone = s.write(done)
			}
			if undone != nil {
				return fmt.Errorf("%s: %w\nThis step could not be undone: %w\nRemove the cause, and run \"meshctl setup\" again, or \"meshctl setup --undo\" to undo all steps", step.Title, err, undone)
			}
			return fmt.Errorf("%s: %w\nThis step was undone. Remove the cause, and run \"meshctl setup\" again", step.Title, err)
		}
		if step.Closes == NoFirewall {
			done = append(done, step)
			continue
		}
		done = slices.DeleteFunc(done, step.Closes.opensPorts)
		if err := s.write(done); err != nil {
			return err
		}
	}
	return nil
}

func withBefore(step Step) (Step, error) {
	step.Files = slices.Clone(step.Files)
	for i := range step.Files {
		text, err := os.ReadFile(step.Files[i].Path)
		switch {
		case err == nil:
			before := string(text)
			step.Files[i].Before = &before
		case !errors.Is(err, os.ErrNotExist):
			return step, err
		}
	}
	return step, nil
}

func (s Setup) apply(ctx context.Context, step Step) error {
	for _, f := range step.Files {
		if err := os.MkdirAll(filepath.Dir(f.Path), 0o755); err != nil {
			return err
		}
		if err := replace(f.Path, f.Content, 0o644); err != nil {
			return err
		}
	}
	for _, c := range step.Run {
		if err := s.Run(ctx, c...); err != nil {
			return err
		}
	}
	if step.LiveRestore {
		return s.awaitLiveRestore(ctx)
	}
	return nil
}

// reloadTime is how long the engine may take to apply its options after a reload.
const reloadTime = 10 * time.Second

func (s Setup) awaitLiveRestore(ctx context.Context) error {
	const poll = 100 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, reloadTime)
	defer cancel()
	for {
		on, err := s.HasLiveRestore(ctx)
		if on {
			return nil
		}
		if !tick.Sleep(ctx, poll) {
			return errors.Join(errors.New("the engine has not turned it on; journalctl -u docker says why"), err)
		}
	}
}

// All selects every step for Undo.
func All(Step) bool { return true }

// OnlyDockerSocket selects the step that moved the engine's socket.
func OnlyDockerSocket(s Step) bool { return s.DockerSocket }

// ErrNothing reports that no step was applied, or that all have been undone.
var ErrNothing = errors.New("setup has changed nothing on this machine")

// Undo undoes the applied steps that which selects, in reverse order. It continues after a failure, unless the DockerSocket step
// failed, and returns all errors. Steps that were not undone stay in the record.
func (s Setup) Undo(ctx context.Context, which func(Step) bool) error {
	steps, err := s.read()
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(steps, which) {
		return ErrNothing
	}
	var kept []Step
	var errs error
	for i, step := range slices.Backward(steps) {
		if !which(step) {
			kept = append([]Step{step}, kept...)
			continue
		}
		if step.LiveRestore { // a reload ignores a key that is missing
			s.Show("undo: restore " + engineOptions + `; "live-restore" may stay on until the engine restarts`)
		} else {
			s.Show("undo: " + step.Title)
		}
		failed := s.undo(ctx, step)
		if failed != nil {
			kept = append([]Step{step}, kept...)
			errs = errors.Join(errs, fmt.Errorf("undo: %s: %w", step.Title, failed))
		}
		if err := s.write(append(slices.Clone(steps[:i]), kept...)); err != nil {
			return errors.Join(errs, err)
		}
		if failed != nil && step.DockerSocket {
			return errs // the next attempt restarts the engine again, and needs live-restore
		}
	}
	return errs
}

// undo restores the files of a step and runs its Undo commands. It leaves a file that was modified since, and returns an error for
// it.
func (s Setup) undo(ctx context.Context, step Step) error {
	var errs error
	for _, f := range step.Files {
		now, err := os.ReadFile(f.Path)
		switch {
		case errors.Is(err, os.ErrNotExist):
		case err != nil:
			errs = errors.Join(errs, err)
		case f.Before != nil && string(now) == *f.Before:
		case string(now) != f.Content:
			errs = errors.Join(errs, fmt.Errorf("%s has been changed since: remove by hand what setup added", f.Path))
		case f.Before == nil:
			errs = errors.Join(errs, os.Remove(f.Path))
			_ = os.Remove(filepath.Dir(f.Path)) // succeeds only if the directory is empty
		default:
			errs = errors.Join(errs, replace(f.Path, *f.Before, 0o644))
		}
	}
	if errs != nil {
		return errs
	}
	for _, c := range step.Undo { // continue after a failure, since the last commands start the engine
		errs = errors.Join(errs, s.Run(ctx, c...))
	}
	return errs
}

func (s Setup) read() ([]Step, error) {
	text, err := os.ReadFile(s.Record)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var steps []Step
	if err := json.Unmarshal(text, &steps); err != nil {
		return nil, fmt.Errorf("%s: %w", s.Record, err)
	}
	return steps, nil
}

func (s Setup) write(steps []Step) error {
	if len(steps) == 0 {
		if err := os.Remove(s.Record); !errors.Is(err, os.ErrNotExist) {
			return err
		}
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(s.Record), 0o700); err != nil {
		return err
	}
	text, err := json.MarshalIndent(steps, "", "  ")
	if err != nil {
		return err
	}
	return replace(s.Record, string(text), 0o600)
}

// replace writes a file atomically. An existing file keeps its mode.
func replace(path, content string, mode os.FileMode) error {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	dir := filepath.Dir(path)
	return cmp.Or(durable.Replace(path, []byte(content), mode), durable.SyncDir(dir))
}
