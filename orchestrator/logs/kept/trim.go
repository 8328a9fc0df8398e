package kept

import (
	"cmp"
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/logs"
)

const (
	maxAge = 7 * 24 * time.Hour
	// All files take at most maxBytes or a twentieth of the disk, and those of a service one of so many shares.
	maxBytes, shares = 2 << 30, 4
	// They leave reserve bytes or a tenth of the disk free. That is more than a node needs to accept tasks.
	reserve = 5 << 30
	// minCharge is the least that a file counts, which limits the number of files of a service that keeps crashing.
	minCharge = 32 << 10
	// trimPause is the least time between two looks at all files.
	trimPause = 10 * time.Second
)

// lifetime returns how long a log is kept after its task has ended.
func lifetime(s logs.Service) time.Duration { return min(cmp.Or(s.History, maxAge), maxAge) }

func (f file) expires(s logs.Service) time.Time { return time.Unix(0, f.ended).Add(lifetime(s)) }

func (s *Store) diskRoom() (limit, spare int64) {
	var fs unix.Statfs_t
	if unix.Statfs(s.dir, &fs) != nil && unix.Statfs(filepath.Dir(s.dir), &fs) != nil || fs.Blocks == 0 {
		return maxBytes, maxBytes
	}
	total := int64(fs.Blocks) * int64(fs.Frsize)
	spare = int64(fs.Bavail)*int64(fs.Frsize) - min(total/10, reserve)
	if fs.Ffree < fs.Files/10 {
		spare = min(spare, -int64(fs.Files/10-fs.Ffree)*minCharge)
	}
	return min(total/20, maxBytes), spare
}

// Run removes logs that are too old or take too much room, until ctx ends. Without logs, it has no timer.
func (s *Store) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		s.disk.Lock()
		next := s.trim(0)
		s.disk.Unlock()
		s.forgetServices(ctx)
		if !next.IsZero() {
			tick.Sleep(ctx, trimPause)
		}
		s.awaitWork(ctx, next)
	}
	return ctx.Err()
}

// awaitWork returns after a change, when the next log has expired, or when the disk is short of room.
func (s *Store) awaitWork(ctx context.Context, next time.Time) {
	for {
		var check <-chan time.Time
		if !next.IsZero() {
			check = time.After(tick.Next(time.Minute))
		}
		select {
		case <-ctx.Done():
		case <-s.changed:
		case <-check:
			if _, spare := s.room(); spare >= 0 && time.Now().Before(next) {
				continue
			}
		}
		return
	}
}

// forgetServices frees the memory of services that left this node long ago.
func (s *Store) forgetServices(ctx context.Context) {
	stale := func(n noted) bool { return time.Since(n.at) > maxAge }
	s.mu.Lock()
	due := slices.ContainsFunc(slices.Collect(maps.Values(s.services)), stale)
	s.mu.Unlock()
	if !due {
		return
	}
	containers, err := s.containers(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range containers {
		s.services[c.ServiceID] = noted{s.services[c.ServiceID].Service, time.Now()}
	}
	maps.DeleteFunc(s.services, func(_ string, n noted) bool { return err == nil && stale(n) })
}

type charged struct {
	file
	size int64
}

// trim applies the limits, and makes room for so many more bytes. It returns when the next log expires, or zero if there is none.
func (s *Store) trim(more int64) (next time.Time) {
	limit, _ := s.room()
	var all []charged
	dirs, err := readDir(s.dir)
	for _, d := range dirs {
		service, saved := s.service(d.Name(), "")
		dir := filepath.Join(s.dir, d.Name())
		files, listErr := listFiles(dir, "")
		if err = cmp.Or(err, listErr); listErr != nil {
			continue
		}
		unfinished, _ := filepath.Glob(filepath.Join(dir, ".*")) // a crash has left them
		for _, path := range unfinished {
			os.Remove(path)
		}
		var own []charged
		for _, f := range files {
			if at := f.expires(service); s.watch.Passed(at) {
				err = cmp.Or(err, os.Remove(f.path))
			} else if info, err := os.Stat(f.path); err == nil {
				if own = append(own, charged{f, info.Size()}); next.IsZero() || at.Before(next) {
					next = at
				}
			}
		}
		if own = evict(own, func(used int64) bool { return used <= limit/shares }); len(own) == 0 {
			os.Remove(filepath.Join(dir, serviceFile))
			os.Remove(dir)
		} else if !saved && service.Name != "" {
			err = cmp.Or(err, durable.WriteJSON(filepath.Join(dir, serviceFile), service))
		}
		all = append(all, own...)
	}
	evict(all, func(used int64) bool {
		_, spare := s.room()
		return used <= limit && spare >= more
	})
	if err != nil {
		s.log.Warn("cannot trim kept logs", "error", err)
	}
	return next
}

// evict removes the files with the oldest lines until the rest fits, and returns the rest.
func evict(files []charged, fits func(used int64) bool) []charged {
	slices.SortStableFunc(files, func(a, b charged) int { return cmp.Compare(a.last, b.last) })
	var used int64
	for _, f := range files {
		used += max(f.size, minCharge)
	}
	for ; len(files) > 0 && !fits(used); files = files[1:] {
		os.Remove(files[0].path)
		used -= max(files[0].size, minCharge)
	}
	return files
}
