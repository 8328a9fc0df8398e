package snapshots

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/features/volumes/disk"
)

// hold takes the last pass of all volumes while no container can write to them.
func (b *backup) hold(ctx context.Context) error {
	if b.Mode == Stop {
		if err := b.awaitStop(ctx); err != nil {
			return err
		}
	}
	writers, _, err := b.writers(ctx)
	if err != nil {
		return err
	}
	b.report(disk.Progress{Step: StepLast})
	paused, err := b.node.Pause(ctx, writers, b.MaxPause-b.held, func(ctx context.Context) error {
		b.moment = time.Now()
		return each(ctx, b.sources, (*source).seal, (*source).lastPass, (*source).checkSeal)
	})
	b.held += paused
	if !errors.Is(err, ErrTooLong) {
		return err
	}
	advice := "raise it"
	if slices.ContainsFunc(b.sources, func(s *source) bool { return s.noRoom }) {
		advice += ", or free twice the volume's size on the node for a local copy"
	}
	return fmt.Errorf("the last pass needs more than mesh.backup.max-pause=%s: %s", b.MaxPause, advice)
}

// awaitStop asks the leader to stop the tasks, and waits for that. The time counts from the end of the first one.
func (b *backup) awaitStop(ctx context.Context) error {
	_, all, err := b.writers(ctx)
	b.report(disk.Progress{Step: StepHold})
	var since time.Time
	for left := all; err == nil && left > 0; _, left, err = b.writers(ctx) {
		if left >= all {
			since = time.Now()
		}
		if b.held = time.Since(since); b.held > b.MaxPause {
			return fmt.Errorf("not all tasks have stopped within mesh.backup.max-pause=%s", b.MaxPause)
		}
		if !tick.Sleep(ctx, 100*time.Millisecond) {
			return context.Cause(ctx)
		}
	}
	return err
}

// writers returns the running containers that can write to the volumes, and counts those that the leader can stop.
func (b *backup) writers(ctx context.Context) (ids []string, tasks int, err error) {
	for _, s := range b.sources {
		users, err := b.node.Disk.Users(ctx, s.Name)
		if err != nil {
			return nil, 0, err
		}
		for _, u := range users {
			if !u.Writes || !u.Running && !u.Paused || slices.Contains(ids, u.ID) {
				continue
			}
			if ids = append(ids, u.ID); u.TaskID != "" && !u.Bound {
				tasks++
			}
		}
	}
	return ids, tasks, nil
}
