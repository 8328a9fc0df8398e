package snapshots

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/features/backups/restic"
	"github.com/meshd/meshd/meshd/features/volumes/disk"
	"github.com/meshd/meshd/meshd/features/volumes/mirror"
)

var errUnread = errors.New("it was not read")

// source is one volume of a backup in progress.
type source struct {
	disk.Volume
	restic restic.Program
	repo   restic.Repository
	report func(disk.Progress)
	size   disk.Size

	// snapshot is that of the latest pass, with the sum of what all have added. incomplete says why it lacks files.
	snapshot   Snapshot
	incomplete error
	took       time.Duration

	// changed says whether the volume may differ from what it was at marked. changedBytes is the size of those files.
	marked       mirror.Moment
	changed      bool
	changedBytes int64
	// stamp describes all files at the start of the last pass.
	stamp string

	// local is nil if restic itself takes the last pass. noRoom is set if that is for lack of space.
	local  *localCopy
	noRoom bool
}

type localCopy struct {
	dir  string
	from *mirror.Sender
	to   *mirror.Receiver
}

func (n Node) open(ctx context.Context, v Volume, report func(disk.Progress)) (s *source, err error) {
	s = &source{restic: n.Restic, report: report, incomplete: errUnread, snapshot: Snapshot{ID: v.Snapshot}}
	if s.Volume, err = n.Disk.OpenMarked(ctx, v.Name, v.Mark); err != nil {
		return nil, err
	}
	if s.repo, err = n.connect(v.Repository); err != nil {
		return nil, err
	}
	s.size, _, err = disk.Measure(ctx, s.Dir)
	return s, err
}

func (s *source) outdated() bool { return s.changed || s.incomplete != nil }

func (s *source) mark(ctx context.Context) (err error) {
	s.marked, err = mirror.Mark(ctx, s.Dir)
	return err
}

// noteChanges must follow each run of restic on the volume itself, see touch.
func (s *source) noteChanges(ctx context.Context) error {
	paths, err := s.marked.Changed(ctx, s.Dir)
	if err != nil {
		return err
	}
	s.changed = len(paths) > 0
	s.changedBytes, err = touch(ctx, s.Dir, paths)
	return err
}

func (s *source) worthCopying() bool {
	return s.size.Bytes <= max(smallVolume, copyFactor*s.changedBytes)
}

// readUnlessBusy skips a volume that will get a local copy anyway. For a busy database, restic would upload most of the data twice.
func (s *source) readUnlessBusy(ctx context.Context) error {
	if s.size.Files <= fewFiles {
		if err := s.noteChanges(ctx); err != nil || s.changed && s.worthCopying() {
			return err
		}
	}
	return s.readLive(ctx)
}

func (s *source) readLive(ctx context.Context) error {
	parent := s.snapshot.ID
	err := s.read(ctx, StepRead, restic.Source{Dir: s.Dir, Parent: parent})
	if err != nil && len(parent) > 8 && strings.Contains(err.Error(), parent[:8]) { // a lost backup must not prevent all later ones
		return s.read(ctx, StepRead, restic.Source{Dir: s.Dir})
	}
	return err
}

// read makes a snapshot.
func (s *source) read(ctx context.Context, step string, from restic.Source) error {
	began := time.Now()
	from.Tags = []string{origin{s.size, s.Shift()}.tag()}
	s.progress(step, 0)
	made, err := s.restic.Backup(ctx, s.repo, from, func(done, _ int64) { s.progress(step, done) })
	if err != nil && !errors.Is(err, restic.ErrIncomplete) {
		return err
	}
	made.Added += s.snapshot.Added
	s.snapshot, s.incomplete, s.took = made, err, time.Since(began)
	return nil
}

func (s *source) progress(step string, done int64) {
	s.report(disk.Progress{Step: step, Done: min(done, s.size.Bytes), Total: s.size.Bytes})
}

// copyTo makes a local copy while the containers run.
func (s *source) copyTo(ctx context.Context, dir string) error {
	local := &localCopy{dir, mirror.NewSender(s.Dir, mirror.Shift{}), mirror.NewReceiver(dir, mirror.Shift{})}
	s.progress(StepCopy, 0)
	for range 1 + maxRepeats {
		began := time.Now()
		if _, err := mirror.Copy(ctx, local.from, local.to, mirror.Pass{Progress: func(p mirror.Stats) { s.progress(StepCopy, p.Bytes) }}); err != nil {
			return err
		}
		if time.Since(began) < quickPass {
			break
		}
	}
	s.local = local
	return nil
}

func (s *source) seal(ctx context.Context) (err error) {
	_, s.stamp, err = disk.Measure(ctx, s.Dir)
	return err
}

// checkSeal notices writers that were not paused: a program on the machine, or a container that has started or was resumed.
func (s *source) checkSeal(ctx context.Context) error {
	_, stamp, err := disk.Measure(ctx, s.Dir)
	if err == nil && stamp != s.stamp {
		return errors.New("something has written to it during the last pass")
	}
	return err
}

func (s *source) lastPass(ctx context.Context) error {
	if s.local != nil {
		_, err := mirror.Copy(ctx, s.local.from, s.local.to, mirror.Pass{Last: true})
		return err
	}
	if !s.outdated() {
		if paths, err := s.marked.Changed(ctx, s.Dir); err != nil || len(paths) == 0 {
			return err
		}
	}
	return s.read(ctx, StepLast, restic.Source{Dir: s.Dir, Parent: s.snapshot.ID, Urgent: true})
}

// finish does what is left when the containers run again.
func (s *source) finish(ctx context.Context) error {
	if s.local != nil {
		return s.read(ctx, StepUpload, restic.Source{Dir: s.local.dir})
	}
	return s.noteChanges(ctx)
}
