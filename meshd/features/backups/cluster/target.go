package cluster

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/features/backups/filestore"
	"github.com/meshd/meshd/orchestrator/store"
)

// maxListed limits a listing to ten times maxKeep files.
const maxListed = 100_000

// list returns the names of the files that begin with prefix. With an error, it may return some of them.
func list(ctx context.Context, in filestore.Store, prefix string) (names []string, err error) {
	err = in.List(ctx, prefix, maxListed, func(name string, _ int64) { names = append(names, name) })
	return names, err
}

// Files are named meshd-ID-TIME.backup, where ID is the schedule's ID. Sorting a schedule's files by name sorts them by time.
const (
	namePrefix = "meshd-"
	nameTime   = "20060102T150405Z"
	nameSuffix = ".backup"
)

func fileName(schedule string, at time.Time) string {
	return namePrefix + schedule + "-" + at.UTC().Format(nameTime) + nameSuffix
}

// parseName is the inverse of fileName. It reports false for all other names.
func parseName(name string) (schedule string, at time.Time, ok bool) {
	schedule, text, _ := strings.Cut(strings.TrimPrefix(name, namePrefix), "-")
	at, err := time.Parse(nameTime, strings.TrimSuffix(text, nameSuffix))
	return schedule, at, err == nil && name == fileName(schedule, at)
}

// writeTo writes a backup for a schedule and prunes old ones. It returns the name and size of the new file, even if pruning fails.
func writeTo(ctx context.Context, to filestore.Store, b store.BackupSchedule, s *store.Store, meshd string, now time.Time) (name string, size int64, err error) {
	keys, err := ParseRecipients(b.Recipients)
	if err != nil {
		return "", 0, err
	}
	var data bytes.Buffer // encrypted
	w, err := Encrypt(&data, keys...)
	if err == nil {
		err = Write(w, s, meshd)
	}
	if err == nil {
		err = w.Close()
	}
	if err != nil {
		return "", 0, err
	}
	name = fileName(b.ID, now)
	if err := to.Put(ctx, name, data.Bytes()); err != nil {
		return "", 0, err
	}
	if err = prune(ctx, to, b, now); err != nil {
		err = fmt.Errorf("the backup is written, but old ones are not removed: %w", err)
	}
	return name, int64(data.Len()), err
}
