package machine

import (
	"context"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/overlay"
)

const (
	// statPeriod is how often a file is checked. Polling also notices when the file, or a link on its path, is replaced.
	statPeriod = 3 * time.Second
	// watchRetry is the pause after an error before addresses are watched again, for example after an overflow of the netlink socket.
	watchRetry = 500 * time.Millisecond
)

// Watch calls changed when the machine's addresses or one of the files may have changed. It returns nil when ctx ends.
func Watch(ctx context.Context, changed func(), log *slog.Logger, files ...string) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		for ctx.Err() == nil {
			if err := overlay.WatchAddrs(ctx, changed); err != nil {
				log.Warn("cannot watch this machine's addresses", "error", err, "retry", watchRetry)
			}
			tick.Sleep(ctx, watchRetry)
		}
		return nil
	})
	if len(files) > 0 {
		g.Go(func() error {
			before := statesOf(files)
			return tick.Every(ctx, statPeriod, func() {
				if now := statesOf(files); !slices.Equal(now, before) {
					before = now
					changed()
				}
			})
		})
	}
	return g.Wait()
}

// fileState distinguishes versions of a file without reading it.
type fileState struct {
	size     int64
	modified time.Time
	mode     fs.FileMode
}

func statesOf(paths []string) []fileState {
	states := make([]fileState, len(paths))
	for i, path := range paths {
		if info, err := os.Stat(path); err == nil {
			states[i] = fileState{info.Size(), info.ModTime(), info.Mode()}
		}
	}
	return states
}
