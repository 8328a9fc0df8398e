// Package compose is the daemon's side of "meshctl compose", which runs Docker Compose projects on the cluster. It can also take over a
// project that Docker Compose runs on a node, with its data, and give it back. See docs/compose.md and docs/compose-server.md for the
// manual.
//
// Most of the feature is in cmd/meshctl/compose, which has the commands. It loads the files, translates the project into service specs, and
// deploys them as an ordinary stack. The daemon tells it what the nodes have of a project and what images declare, and performs the
// take-over. A manager validates each request (projects.go), and calls the nodes that it concerns (node.go).
//
// Package composeapi declares the endpoints. Package takeover does the work on a node.
//
// The core keeps the label mesh.compose (orchestrator/label/compose.go), which gives tasks Compose's rules for health, restarts and names.
// orchestrator/agent/runner applies the label to containers, and meshd/api/stacks stores the stack.
package compose

import (
	"context"
	"errors"
	"log/slog"
	"net/http"

	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/feature"
	"github.com/meshd/meshd/meshd/features/compose/composeapi"
	"github.com/meshd/meshd/meshd/features/compose/takeover"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/orchestrator/agent/runner"
)

// Machine runs the tasks of a node, and beside them the projects that it has taken over from Docker Compose. It implements node.Engine.
type Machine struct {
	*runner.Runtime
	Projects *takeover.Host
}

// Open returns a Machine. dir has its records, and wasEmpty is that of disk.Node.
func Open(r *runner.Runtime, cluster *node.Current, dir string, wasEmpty func(context.Context, string) bool, log *slog.Logger) *Machine {
	return &Machine{r, &takeover.Host{
		Engine: r.Engine, Storage: r.Store, Helpers: r.Helpers, Puller: r.Puller, Dir: dir, Stopped: make(chan struct{}, 1), Log: log,
		WasEmpty: wasEmpty,
		Deployed: func(ctx context.Context, project string) (deployed bool, _ error) {
			n := cluster.Node()
			if n == nil {
				return false, errors.New("this node is not in a swarm")
			}
			err := n.Agent.Ask(ctx, composeapi.PathDeployed, project, &deployed)
			return deployed, err
		},
	}}
}

// Run follows the engine until ctx ends.
func (m *Machine) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return m.Runtime.Run(ctx) })
	g.Go(func() error { return m.Projects.Run(ctx) })
	g.Go(func() error { return m.Projects.KeepReserved(ctx, m.Pruned) })
	return g.Wait()
}

// RemoveAll removes all tasks, and returns the projects to Docker Compose.
func (m *Machine) RemoveAll(ctx context.Context) error {
	return m.Runtime.RemoveAll(ctx, m.Projects.Leave)
}

// Feature returns the feature. m is nil in a daemon without an engine.
func Feature(m *Machine) feature.Feature {
	f := feature.Feature{Manager: func(m *feature.Manager) {
		m.Server.Handle(composeapi.PathDeployed, deployedHandler(m.Store, m.Raft.Barrier), certs.RoleManager, certs.RoleWorker)
	}}
	var h host
	if m != nil {
		h = m.Projects
		f.Calls = func(calls *http.ServeMux) { registerCalls(calls, h) }
	}
	f.Routes = func(api feature.API) []wire.Route { return routes(api.Node, h) }
	return f
}
