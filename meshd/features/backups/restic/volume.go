package restic

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/meshd/features/volumes/mirror"
)

// maxStall ends a backup that makes no progress.
const maxStall = time.Hour

var snapshotID = regexp.MustCompile(`^[0-9a-f]{64}$`)

// CheckID returns an error unless id is the full ID of a snapshot.
func CheckID(id string) error {
	if !snapshotID.MatchString(id) {
		return fmt.Errorf("invalid snapshot ID %.80q", id)
	}
	return nil
}

// Snapshot is the result of a backup.
type Snapshot struct {
	ID string
	// Size is that of the files, and Added what the repository needed for them, in bytes.
	Size, Added int64
	// Files counts the regular files.
	Files int64
}

// Progress gets the bytes that are done, and their total as far as it is known.
type Progress func(done, total int64)

// Source is a directory to back up.
type Source struct {
	Dir string
	// Parent is a snapshot, or empty. Files whose inode, size and times are the same as there are not read.
	Parent string
	Tags   []string
	// Urgent is set if tasks wait for the backup.
	Urgent bool
}

// Backup makes a snapshot. It also returns one with ErrIncomplete.
func (p Program) Backup(ctx context.Context, repo Repository, from Source, progress Progress) (Snapshot, error) {
	args := []string{"backup", dataDir, "--no-scan", "--force"}
	if from.Parent != "" {
		args[len(args)-1] = "--parent=" + from.Parent
	}
	for _, tag := range from.Tags {
		args = append(args, "--tag="+tag)
	}
	// A container can make restic wait forever, by swapping a file for a FIFO.
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stalled := time.AfterFunc(maxStall, func() { cancel(fmt.Errorf("restic has read nothing for %s", maxStall)) })
	defer stalled.Stop()
	var read int64
	m, err := p.follow(ctx, repo, command{args: args, volume: from.Dir, urgent: from.Urgent}, func(done, total int64) {
		if done != read {
			read = done
			stalled.Reset(maxStall)
		}
		progress(done, total)
	})
	if err == nil {
		err = CheckID(m.Snapshot)
	}
	return Snapshot{ID: m.Snapshot, Size: m.Size, Added: m.Added, Files: m.Files}, err
}

// Restore writes a snapshot into a directory that is empty or has a part of it, and reads the files again to verify them. It does not sync.
func (p Program) Restore(ctx context.Context, repo Repository, id, dir string, progress Progress) error {
	if err := CheckID(id); err != nil {
		return err
	}
	if err := prepareLeftovers(ctx, dir); err != nil {
		return err
	}
	// restic does not restore the attributes of the target itself, so the volume is below it.
	args := []string{"restore", id, "--target=/", "--include=" + dataDir, "--sparse", "--verify", "--no-lock"}
	// restic removes the attributes that the snapshot lacks, and SELinux lets nobody remove a label.
	for _, pattern := range mirror.HostAttributes() {
		args = append(args, "--exclude-xattr="+pattern)
	}
	m, err := p.follow(ctx, repo, command{args: args, volume: dir, restore: true, urgent: true}, progress)
	if err == nil && m.Entries == 0 {
		return fmt.Errorf("snapshot %.8s has no directory %s", id, dataDir)
	}
	return err
}

// prepareLeftovers lets restic complete the files of an interrupted restore. It fills the holes of an existing file unless it has to
// shorten that, and it loses the intact parts of a file with several names.
func prepareLeftovers(ctx context.Context, dir string) error {
	return filepath.WalkDir(dir, func(path string, e fs.DirEntry, _ error) error {
		var s unix.Stat_t
		switch {
		case ctx.Err() != nil || unix.Lstat(path, &s) != nil || !e.Type().IsRegular():
			return context.Cause(ctx) // restic verifies all files in any case
		case s.Nlink > 1:
			return os.Remove(path)
		case s.Blocks*512 < s.Size:
			return os.Truncate(path, s.Size+1)
		}
		return nil
	})
}

// follow runs a command that reports progress, and returns its summary.
func (p Program) follow(ctx context.Context, repo Repository, c command, progress Progress) (summary message, err error) {
	c.out = &lines{each: func(line []byte) {
		var m message
		switch err := json.Unmarshal(line, &m); {
		case err != nil:
		case m.Type == "status":
			progress(m.Read+m.Restored+m.Skipped, m.Total)
		case m.Type == "summary":
			summary = m
		}
	}}
	if err = p.run(ctx, repo, c); err == nil && summary.Type == "" {
		err = errors.New("restic reported no result")
	}
	return summary, err
}

// Tags returns the tags of a snapshot.
func (p Program) Tags(ctx context.Context, repo Repository, id string) ([]string, error) {
	if err := CheckID(id); err != nil {
		return nil, err
	}
	out, err := p.Run(ctx, repo, "cat", "snapshot", id, "--no-lock", "--no-cache")
	if err != nil {
		return nil, err
	}
	var snapshot struct{ Tags []string }
	err = json.Unmarshal(out, &snapshot)
	return snapshot.Tags, err
}
