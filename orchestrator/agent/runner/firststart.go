package runner

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/agent/runner/netns"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// The images of databases fill an empty directory at their first start, and skip that at the next one, even if it has failed. So the error
// of a project's task says if it has left such a directory behind.

// firstStartTime is how long a first start lasts if neither a health check nor a socket shows its end.
const firstStartTime = 5 * time.Second

// prepareData gives a container of a project its writable files, and notes which of its mounts are empty.
func (r *Runner) prepareData(ctx context.Context, id string) error {
	res, err := r.engine.API().ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	c := res.Container
	if err != nil || !inProject(c.Config) || c.State.Status != container.StateCreated {
		return engine.Classify(err)
	}
	if err := r.files.LinkKept(c.Mounts); err != nil {
		return err
	}
	if c.Config.Labels[label.ComposeProject] != "" { // a replica
		r.empty.Store(id, slices.DeleteFunc(c.Mounts, func(m container.MountPoint) bool {
			return !m.RW || m.Source == "" || strings.HasPrefix(m.Destination, "/dev/") || storage.HasData(m.Source)
		}))
	}
	return nil
}

func inProject(c *container.Config) bool { return c != nil && c.Labels[label.Compose] != "" }

// initializes reports whether a container of a project sets up a database. Its temporary server passes the usual health checks.
func initializes(c *container.Config, s *container.State) bool {
	return inProject(c) && netns.Initializes(s.Pid)
}

// endFirstStart notes that a container has become ready.
func (r *Runner) endFirstStart(id string, s *container.State) {
	if _, first := r.empty.Load(id); !first {
		return
	}
	if s.Health != nil || netns.Listens(s.Pid) {
		r.empty.Delete(id)
	} else {
		time.AfterFunc(firstStartTime, func() { r.empty.Delete(id) })
	}
}

// withFirstStart adds tasklife.FirstStart to the failure of a container that has begun to fill a mount.
func (r *Runner) withFirstStart(id string, e agent.Exit) agent.Exit {
	found, _ := r.empty.LoadAndDelete(id)
	mounts, _ := found.([]container.MountPoint)
	if i := slices.IndexFunc(mounts, func(m container.MountPoint) bool { return storage.HasData(m.Source) }); i >= 0 && e.Code != 0 {
		e.Why |= reasons.FirstStart
		e.Cause = strings.TrimPrefix(e.Cause+"; it "+tasklife.FirstStart+mounts[i].Destination, "; ")
	}
	return e
}
