// Package projects handles what "meshctl compose" needs beside a deploy. Package project describes the calls.
package projects

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/allow"
	"github.com/meshd/meshd/meshd/access/owner"
	"github.com/meshd/meshd/meshd/access/scope"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/protocol/project"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

var surveyLimits = rpc.Fanout{Parallel: 32, Each: 30 * time.Second}

// Routes returns the routes of a manager. h may be nil.
func Routes(n member.Node, h Host) []wire.Route {
	routes := []wire.Route{
		route(n, project.CallSurvey, access.Administer, survey),
		route(n, project.CallAdopt, access.Deploy, adopt),
		route(n, project.CallImage, access.Deploy, func(ctx context.Context, c member.Control, req project.ImageRequest) (any, error) {
			if err := mayUse(ctx, c, req); err != nil || h == nil {
				return project.Image{Ref: req.Ref}, err
			}
			return h.Image(ctx, req)
		}),
	}
	for _, name := range []string{project.CallCheck, project.CallTake, project.CallFinish, project.CallReturn} {
		routes = append(routes, route(n, name, access.Administer, func(ctx context.Context, c member.Control, m project.Move) (any, error) {
			var node *store.Node
			c.Store().View(func(v *store.View) { node = v.Node(m.Node) })
			if _, err := call[struct{}](ctx, c, node, name, m); err != nil || name != project.CallTake {
				return struct{}{}, err
			}
			filled := slices.Collect(maps.Values(m.Rename))
			for _, one := range m.Copy {
				filled = append(filled, one.Volume)
			}
			return struct{}{}, awaitVolumes(ctx, c, m.Node, filled)
		}))
	}
	return routes
}

func route[In any](n member.Node, name string, right access.Right, do func(context.Context, member.Control, In) (any, error)) wire.Route {
	return wire.NewRoute(http.MethodPost, project.Path+name, member.Streaming(n, func(w http.ResponseWriter, r *http.Request, c member.Control) error {
		var in In
		if err := wire.DecodeBody(w, r, &in); err != nil {
			return err
		}
		out, err := do(r.Context(), c, in)
		if err == nil {
			wire.Reply(w, http.StatusOK, out)
		}
		return err
	}), right)
}

// mayUse returns an error unless the user could deploy an image.
func mayUse(ctx context.Context, c member.Control, req project.ImageRequest) error {
	switch u := access.UserOf(ctx); {
	case !u.Restricted():
		return nil
	case !u.Covers(req.Project):
		return u.Refusal("this project", access.Deployer, []string{req.Project})
	}
	return lookup.View(c.Store(), func(v *store.View) error { return allow.Image(v, req.Project, req.Ref) })
}

func survey(ctx context.Context, c member.Control, req project.SurveyRequest) (any, error) {
	var nodes []*store.Node
	c.Store().View(func(v *store.View) {
		nodes = slices.DeleteFunc(v.Nodes(), func(n *store.Node) bool { return req.Node != "" && n.ID != req.Node })
	})
	all := make([]project.Survey, len(nodes))
	ask := func(ctx context.Context, n *store.Node) (project.Survey, error) {
		return call[project.Survey](ctx, c, n, project.CallSurvey, req)
	}
	rpc.AskAll(ctx, nodes, surveyLimits, ask, func(i int, s project.Survey, err error) {
		if s.NodeID, s.Hostname = nodes[i].ID, nodes[i].Hostname(); err != nil {
			s.Error = err.Error()
		}
		all[i] = s
	})
	return all, nil
}

func adopt(ctx context.Context, c member.Control, a project.Adoption) (any, error) {
	var node *store.Node
	whole, u := member.Unscoped(c), access.UserOf(ctx)
	err := store.Transact(ctx, whole.Store(), whole, func(tx *store.Tx) error {
		t := tx.Task(a.Task)
		if t == nil || tx.Service(t.ServiceID) == nil || tx.Service(t.ServiceID).Stack() != a.Project || !u.Covers(a.Project) {
			return fault.NotFound("task", a.Task)
		}
		if node = tx.Node(t.NodeID); !u.Restricted() {
			return nil
		}
		err := allow.Confined(tx.View, tx.Service(t.ServiceID))
		for _, name := range a.Volumes {
			err = cmp.Or(err, owner.CheckName(tx.View, a.Project, name), scope.Fill(tx.View, u, []string{name}))
		}
		if err != nil {
			return err
		}
		return owner.Claim(tx, a.Project, nil, slices.Collect(maps.Values(a.Volumes)))
	})
	if err != nil {
		return nil, err
	}
	names, err := call[[]string](ctx, c, node, project.CallAdopt, a)
	if err != nil {
		return nil, err
	}
	return names, awaitVolumes(ctx, whole, node.ID, names)
}

// awaitVolumes waits until a node has reported new volumes. Their tasks could start on other nodes before.
func awaitVolumes(ctx context.Context, c member.Control, node string, names []string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return c.Store().Await(ctx, func(v *store.View) bool {
		return !slices.ContainsFunc(names, func(name string) bool { return v.Volume(name, node) == nil })
	})
}
