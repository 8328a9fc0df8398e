package target

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"path"
	"slices"
	"strings"
	"syscall"

	"github.com/meshd/meshd/meshd/features/backups/filestore"
	"github.com/meshd/meshd/meshd/features/backups/restic"
	"github.com/meshd/meshd/orchestrator/store"
)

// parts is the number of regular checks that together read all data.
const parts = 30

var errDamaged = errors.New("found bad data")

// check verifies the structure of all backups of a repository, and reads the next part of their data. It reads all data the first
// time, on request, and after damage.
func (s *Server) check(ctx context.Context, r store.Repository) error {
	g, err := s.Grant(ctx, r.Path, "", checking)
	if err != nil {
		return err
	}
	defer g.Close()
	s.mu.Lock()
	delete(s.lists, r.Path) // to read the list too
	s.mu.Unlock()
	if err := cmp.Or(g.checkKey(ctx), g.loadSnapshots(ctx)); err != nil {
		return err
	}
	if len(g.snapshots) == 0 {
		return errors.New("the target no longer lists any of the backups")
	}
	n := parts
	if r.Checks == 0 || r.CheckAsked > 0 || r.Damaged {
		n = 1
	}
	_, err = g.readData(ctx, r.Checks, n)
	return err
}

// checkKey writes the key file again if it is damaged. Only users of restic need it, so nothing else would notice.
func (g *Grant) checkKey(ctx context.Context) error {
	names, err := g.names(ctx, g.path+"/keys/", maxLocks)
	if err != nil {
		return err
	}
	intact := false
	for _, name := range names {
		data, err := filestore.Read(ctx, g.files, name, maxSmall)
		if err == nil && hash(data) != path.Base(name) {
			err = g.files.Remove(ctx, name) // restic would stop at it
		} else {
			intact = true
		}
		if err != nil {
			return err
		}
	}
	if intact {
		return nil
	}
	file := g.server.keyOf(g.target).file(g.master)
	return g.files.Put(ctx, g.name("keys", hash(file)), file)
}

// loadSnapshots reads the snapshots of all backups into memory. So restic misses none, and none expires while it runs.
func (g *Grant) loadSnapshots(ctx context.Context) error {
	entries, err := g.server.entries(ctx, g.target, g.path)
	if err != nil {
		return err
	}
	var bad []string
	for _, e := range entries {
		switch data, err := filestore.Read(ctx, g.files, g.name("snapshots", e.ID), maxSmall); {
		case err != nil && !errors.Is(err, fs.ErrNotExist):
			return err
		case e.damaged:
			return fmt.Errorf("%w: the file %s is not readable; remove it to give up that backup", errDamaged, e.file)
		case hash(data) != e.ID:
			bad = append(bad, e.ID)
		default:
			g.snapshots[e.ID] = data
		}
	}
	entries, err = g.server.entries(ctx, g.target, g.path)
	if i := slices.IndexFunc(bad, func(id string) bool { return listed(entries, id) }); i >= 0 {
		return fmt.Errorf("%w: the snapshot of backup %.8s is missing or has changed", errDamaged, bad[i])
	}
	return err
}

// findings is the summary of restic's check.
type findings struct {
	Errors int      `json:"num_errors"`
	Packs  []string `json:"broken_packs"`
}

// readData runs restic's check, with one of n parts of the data.
func (g *Grant) readData(ctx context.Context, turn, n int) (found findings, err error) {
	out, err := g.run(ctx, "check", "--no-lock", fmt.Sprintf("--read-data-subset=%d/%d", turn%n+1, n))
	if err != nil && json.Unmarshal(out, &found) == nil && found.Errors > 0 && g.Err() == nil && g.cause() == nil {
		text, _, _ := strings.Cut(err.Error(), "; The repository ") // restic's advice to remove files does not apply
		err = fmt.Errorf("%w: %s", errDamaged, text)
	}
	return found, err
}

// prune removes the data that no snapshot needs.
func (s *Server) prune(ctx context.Context, r store.Repository) error {
	g, err := s.Grant(ctx, r.Path, "", pruning)
	if errors.Is(err, errNoRepository) {
		return nil
	} else if err != nil {
		return err
	}
	defer g.Close()
	if err := cmp.Or(g.loadSnapshots(ctx), g.removeLeftovers(ctx)); err != nil {
		return err
	}
	// Of data that it has twice, restic keeps either copy without reading it. A node could thus replace old backups with garbage.
	plan, err := g.run(ctx, "prune", "--dry-run", "--no-lock", "--verbose", "--json=false")
	if err == nil && (!bytes.Contains(plan, []byte("\nused:")) || !bytes.Contains(plan, []byte("\nunused:")) || bytes.Contains(plan, []byte("\nduplicates:"))) {
		_, err = g.readData(ctx, 0, 1)
	}
	if err != nil {
		return err
	}
	if _, err = g.run(ctx, "prune"); errors.Is(g.Err(), syscall.ENOSPC) { // whole files can go without the space to repack others
		_, err = g.run(ctx, "prune", "--max-repack-size=0")
	}
	return err
}

// removeLeftovers removes the temporary files that a crash has left in a folder.
func (g *Grant) removeLeftovers(ctx context.Context) (failed error) {
	if g.S3 != nil {
		return nil
	}
	err := g.files.List(ctx, g.path+"/data/", maxFiles, func(name string, _ int64) {
		if rest, ok := strings.CutPrefix(path.Base(name), "."); ok && validID(fmt.Sprintf("%.64s", rest)) {
			failed = cmp.Or(failed, g.files.Remove(ctx, name))
		}
	})
	return cmp.Or(err, failed)
}

// run runs restic on this manager, and returns its output.
func (g *Grant) run(ctx context.Context, args ...string) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer g.onEnd(cancel)()
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { g.serve(w, r, strings.TrimPrefix(r.URL.Path, "/")) })
	out, err := g.server.cfg.Restic.Run(ctx, restic.Repository{Handler: handler, Password: g.Password}, args...)
	if err != nil {
		err = cmp.Or(g.cause(), g.Err(), err)
	}
	return out, err
}
