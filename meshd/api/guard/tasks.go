package guard

import (
	"cmp"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// AsTask returns a request as that of a task with label.API. Unless it fails, the caller calls done after the request.
//
// If the task's stack has ever had a deployer of its own, the task sees only that stack. Who wrote its spec does not matter: a deployer
// also controls it through configs, images, volumes and exec, and a rollback can bring back the work of one who has left.
func (g *Guard) AsTask(r *http.Request, conn net.Conn, stack string) (_ *http.Request, done func(), _ error) {
	if _, ok := g.node.Manager(); !ok {
		return r, nil, fault.New(http.StatusServiceUnavailable, "only a working manager answers a task with %s: use the constraint node.role==manager", label.API)
	}
	delegated := func(v *store.View) bool { return slices.Contains(v.Cluster().Delegated, stack) }
	var limited bool
	if err := g.view(r.Context(), time.Now(), func(v *store.View) { limited = delegated(v) }); err != nil {
		return r, nil, err
	}
	u := access.User{Name: "a task of " + cmp.Or(stack, "no stack"), Role: access.Viewer, Task: true}
	if limited {
		u.Stacks = []string{stack}
	}
	r, done = g.While(r, conn, u, func(v *store.View) bool { return limited || !delegated(v) })
	return r, done, nil
}
