package snapshots

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/meshd/features/volumes/disk"
	"github.com/meshd/meshd/meshd/features/volumes/mirror"
)

const (
	// maxBefore limits mesh.backup.before. A few commands that hang would otherwise hold up all backups of the cluster.
	maxBefore = 6 * time.Hour
	// maxRepeats limits further passes while the containers run. None follows a pass that took less than quickPass.
	maxRepeats, quickPass = 2, 2 * time.Second
	// A local copy is worth its cost if the volume needs at most smallVolume bytes, or copyFactor times the size of its changing files.
	smallVolume, copyFactor = 128 << 20, 8
	// fewFiles can be checked for changes in no time.
	fewFiles = 20_000
)

// backup is an order in progress.
type backup struct {
	Backup
	node    Node
	report  func(disk.Progress)
	sources []*source
	// moment is when the volumes had the data of the snapshots.
	moment time.Time
	held   time.Duration
}

func (n Node) backUp(ctx context.Context, order Backup, report func(disk.Progress)) (Result, error) {
	if !slices.Contains([]Mode{Pause, Stop, Live}, order.Mode) {
		return Result{}, errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf("unknown mode of a backup %q", order.Mode))
	}
	began := time.Now()
	if order.Before != "" {
		report(disk.Progress{Step: StepBefore})
		ctx, cancel := context.WithTimeoutCause(ctx, maxBefore, fmt.Errorf("it has not ended within %v", maxBefore))
		defer cancel()
		if err := n.Exec(ctx, order.Container, order.Before); err != nil {
			return Result{}, fmt.Errorf("mesh.backup.before: %w", cmp.Or(context.Cause(ctx), err))
		}
	}
	b := &backup{Backup: order, node: n, report: report}
	for _, v := range order.Volumes {
		s, err := n.open(ctx, v, report)
		if err != nil {
			return Result{}, err
		}
		b.sources = append(b.sources, s)
	}
	if err := b.run(ctx); err != nil {
		return Result{}, err
	}
	result := Result{Snapshots: map[string]Snapshot{}, Held: b.held}
	for i, s := range b.sources {
		if s.incomplete != nil {
			return Result{}, fmt.Errorf("volume %s: %w", s.Name, s.incomplete)
		}
		result.Snapshots[s.Name] = s.snapshot
		if age := order.Volumes[i].Age; age > 0 && s.renewedSince(ctx, began.Add(-age)) {
			result.Renewed = append(result.Renewed, s.Name)
		}
	}
	result.Age = time.Since(b.moment)
	return result, nil
}

func (b *backup) run(ctx context.Context) error {
	b.moment = time.Now()
	read := (*source).readUnlessBusy
	if b.Mode == Live {
		read = (*source).readLive
	}
	// All are marked before the first is read, and checked after the last. So if none has changed, they are from one moment.
	if err := each(ctx, b.sources, (*source).mark, read, (*source).noteChanges); err != nil {
		return err
	}
	switch {
	case b.Mode == Live: // a file that vanishes at the wrong moment counts as unreadable
		return repeatWhile(ctx, func(s *source) bool { return s.incomplete != nil }, b.sources...)
	case b.Mode == Pause && !slices.ContainsFunc(b.sources, (*source).outdated):
		return nil
	}
	return b.prepare(ctx, b.sources)
}

// repeatWhile takes further passes while the containers run.
func repeatWhile(ctx context.Context, needed func(*source) bool, sources ...*source) error {
	for _, s := range sources {
		for i := 0; i < maxRepeats && needed(s); i++ {
			if err := each(ctx, []*source{s}, (*source).mark, (*source).readLive, (*source).noteChanges); err != nil {
				return err
			}
		}
	}
	return nil
}

// each takes a step for all sources before it takes the next one.
func each(ctx context.Context, sources []*source, steps ...func(*source, context.Context) error) error {
	for _, step := range steps {
		for _, s := range sources {
			if err := step(s, ctx); err != nil {
				return fmt.Errorf("volume %s: %w", s.Name, err)
			}
		}
	}
	return nil
}

// prepare makes the last pass of the sources short, and then finishes the backup. It calls itself, because a local copy exists only
// during a call.
func (b *backup) prepare(ctx context.Context, sources []*source) error {
	if len(sources) == 0 {
		return b.finish(ctx)
	}
	s, next := sources[0], func(ctx context.Context) error { return b.prepare(ctx, sources[1:]) }
	cheap := s.worthCopying()
	if cheap {
		if err := b.withCopy(ctx, s, next); !errors.Is(err, errNoRoom) {
			return err
		}
	}
	if err := repeatWhile(ctx, func(s *source) bool { return errors.Is(s.incomplete, errUnread) || s.outdated() && s.took > quickPass }, s); err != nil {
		return err
	}
	if !cheap && s.outdated() && s.took > b.MaxPause/4 { // the last pass would take as long
		if err := b.withCopy(ctx, s, next); !errors.Is(err, errNoRoom) {
			return err
		}
	}
	return next(ctx)
}

var errNoRoom = errors.New("no room for a local copy")

// withCopy calls next while a source has a local copy, or returns errNoRoom.
func (b *backup) withCopy(ctx context.Context, s *source, next func(context.Context) error) error {
	need := disk.Size{Bytes: 2 * s.size.Bytes, Files: 2 * s.size.Files} // the tasks keep half of the free space
	err := b.node.Disk.Scratch(ctx, need, func(ctx context.Context, dir string) error {
		if err := s.copyTo(ctx, dir); err != nil {
			return fmt.Errorf("volume %s: %w", s.Name, err)
		}
		return next(ctx)
	})
	if s.noRoom = s.local == nil && (errdefs.IsResourceExhausted(err) || errors.Is(err, mirror.ErrNoSpace)); s.noRoom {
		return errNoRoom
	}
	return err
}

func (b *backup) finish(ctx context.Context) error {
	if err := b.hold(ctx); err != nil {
		return err
	}
	b.report(disk.Progress{Step: StepUpload})
	return each(ctx, b.sources, (*source).finish)
}
