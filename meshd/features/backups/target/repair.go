package target

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/meshd/meshd/internal/tick"
)

const (
	// maxRepairs is enough for a repository with bad indexes, bad packs and missing packs at once.
	maxRepairs = 5
	// salvageBatch limits the packs for one run of restic, which copies them to the manager's disk.
	salvageBatch = 16
)

// mend repairs a damaged repository, unless this manager has done so since the last check. It waits for restores and checks to end.
func (s *Server) mend(ctx context.Context, path string) (damaged bool, err error) {
	backoff := tick.Backoff{Min: time.Second, Max: busyPause}
	for {
		r := s.summary(path)
		if at, _ := s.repaired.Load(path); !r.Damaged || at == r.Check.At.UnixNano() {
			return r.Damaged, nil
		}
		switch err := s.repair(ctx, path); {
		case err == nil:
			s.repaired.Store(path, r.Check.At.UnixNano())
			return true, nil
		case !errors.Is(err, errBusy) || !tick.Sleep(ctx, backoff.Next()):
			return true, fmt.Errorf("the repository %s is damaged, and its repair has failed: %w", path, err)
		}
	}
}

// repair makes the index list only data that is intact, so that the next backup stores the rest again. It removes no pack, because the
// fault may be in this manager's reading. restic sees no snapshots, so it does not complain about data that only old backups lack.
func (s *Server) repair(ctx context.Context, path string) error {
	g, err := s.Grant(ctx, path, "", repairing)
	if err != nil {
		return err
	}
	defer g.Close()
	for range maxRepairs {
		var found findings
		if found, err = g.readData(ctx, 0, 1); !errors.Is(err, errDamaged) {
			return err
		}
		if err := g.dropFromIndex(ctx, found.Packs); err != nil || found.Errors == len(found.Packs) {
			return err
		}
	}
	return err
}

// dropFromIndex replaces broken packs by what can be read of them. If there are none, it drops missing packs and bad index files.
func (g *Grant) dropFromIndex(ctx context.Context, broken []string) error {
	if len(broken) == 0 {
		_, err := g.run(ctx, "repair", "index", "--no-cache")
		return err
	}
	for packs := range slices.Chunk(broken, salvageBatch) {
		if _, err := g.run(ctx, append([]string{"repair", "packs", "--no-cache"}, packs...)...); err != nil {
			return err
		}
	}
	return g.Err()
}
