package compose

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/allow"
	"github.com/meshd/meshd/meshd/access/owner"
	"github.com/meshd/meshd/meshd/access/scope"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/features/compose/composeapi"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

var inventoryLimits = rpc.Fanout{Parallel: 32, Each: 30 * time.Second}

// routes returns the routes of a manager. h may be nil.
func routes(n member.Node, h host) []wire.Route {
	return []wire.Route{
		member.Handle(n, composeapi.InspectImage, func(r member.Request, req composeapi.ImageRequest) (composeapi.Image, error) {
			if err := mayUse(r.Context(), r.Control, req); err != nil || h == nil {
				return composeapi.Image{Ref: req.Ref}, err
			}
			return h.Image(r.Context(), req)
		}),
		member.Handle(n, composeapi.Adopt, adopt),
		member.Handle(n, composeapi.Inventories, inventories),
		member.Handle(n, composeapi.Check, passOn(composeapi.Check.Spec)),
		member.Handle(n, composeapi.Take, take),
		member.Handle(n, composeapi.Finish, passOn(composeapi.Finish.Spec)),
		member.Handle(n, composeapi.Return, passOn(composeapi.Return.Spec)),
	}
}

// passOn returns a handler that lets the node of a move carry out a step.
func passOn(step endpoint.Spec) func(member.Request, composeapi.Move) (composeapi.Done, error) {
	return func(r member.Request, m composeapi.Move) (composeapi.Done, error) {
		var node *store.Node
		r.Control.Store().View(func(v *store.View) { node = v.Node(m.Node) })
		return call[composeapi.Done](r.Context(), r.Control, node, step.Path, m)
	}
}

func take(r member.Request, m composeapi.Move) (composeapi.Done, error) {
	done, err := passOn(composeapi.Take.Spec)(r, m)
	if err != nil {
		return done, err
	}
	filled := slices.Collect(maps.Values(m.Rename))
	for _, one := range m.Copy {
		filled = append(filled, one.Volume)
	}
	return done, awaitVolumes(r.Context(), r.Control, m.Node, filled)
}

// mayUse returns an error unless the user could deploy an image.
func mayUse(ctx context.Context, c member.Control, req composeapi.ImageRequest) error {
	switch u := access.UserOf(ctx); {
	case !u.Restricted():
		return nil
	case !u.Covers(req.Project):
		return u.Refusal("this project", access.Deployer, []string{req.Project})
	}
	return lookup.View(c.Store(), func(v *store.View) error { return allow.Image(v, req.Project, req.Ref) })
}

func inventories(r member.Request, req composeapi.InventoryRequest) ([]composeapi.Inventory, error) {
	var nodes []*store.Node
	r.Control.Store().View(func(v *store.View) {
		nodes = slices.DeleteFunc(v.Nodes(), func(n *store.Node) bool { return req.Node != "" && n.ID != req.Node })
	})
	all := make([]composeapi.Inventory, len(nodes))
	ask := func(ctx context.Context, n *store.Node) (composeapi.Inventory, error) {
		return call[composeapi.Inventory](ctx, r.Control, n, composeapi.Inventories.Path, req)
	}
	rpc.AskAll(r.Context(), nodes, inventoryLimits, ask, func(i int, s composeapi.Inventory, err error) {
		s.NodeID, s.Hostname = nodes[i].ID, nodes[i].Hostname()
		if err != nil {
			s.Error = err.Error()
		}
		all[i] = s
	})
	return all, nil
}

func adopt(r member.Request, a composeapi.Adoption) ([]string, error) {
	ctx, c := r.Context(), r.Control
	var node *store.Node
	whole, u := member.Unscoped(c), access.UserOf(ctx)
	err := store.Transact(ctx, whole.Store(), whole, func(tx *store.Tx) error {
		t := tx.Task(a.Task)
		if t == nil || tx.Service(t.ServiceID) == nil || tx.Service(t.ServiceID).Stack() != a.Project || !u.Covers(a.Project) {
			return fault.NotFound("task", a.Task)
		}
		node = tx.Node(t.NodeID)
		if !u.Restricted() {
			return nil
		}
		err := allow.Confined(tx.View, tx.Service(t.ServiceID))
		for _, name := range a.Volumes {
			err = cmp.Or(err, owner.CheckName(tx.View, a.Project, name), scope.Fill(tx.View, u, []string{name}))
		}
		if err != nil {
			return err
		}
		return owner.RecordVolumes(tx, a.Project, nil, slices.Collect(maps.Values(a.Volumes)))
	})
	if err != nil {
		return nil, err
	}
	names, err := call[[]string](ctx, c, node, composeapi.Adopt.Path, a)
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
