package runner

import (
	"context"
	"fmt"
	"os"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent"
)

// Reload implements agent.Runner.
func (r *Runner) Reload(ctx context.Context, id string, t agent.Task, signal string) error {
	ctx, cancel := context.WithTimeout(ctx, engineTimeout)
	defer cancel()
	files, err := filesOf(t)
	if err != nil {
		return err
	}
	o, err := r.owners(ctx)
	if err != nil {
		return err
	}
	dir, _ := r.filesDir(t.Task.ID)
	if mounted, _ := os.ReadDir(dir); len(mounted) != len(files) { // the container would not see new ones
		return fmt.Errorf("files that the container has mounted are missing in %s", dir)
	}
	if _, err := r.writeFiles(t.Task.ID, files, o); err != nil {
		return err
	}
	_, err = r.engine().ContainerKill(ctx, id, client.ContainerKillOptions{Signal: signal})
	if errdefs.IsNotFound(err) || errdefs.IsConflict(err) { // it has ended while the files were written
		r.taskEnded(t.Task.ID)
	}
	return convertError(err)
}
