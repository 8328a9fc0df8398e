// Package feature defines the hooks through which the packages in meshd/features extend the core of meshd.
//
// Each of those packages returns a [Feature] with its API routes, checks, metrics and loops. Machine.Features in meshd/daemon.go puts all
// features into a [List]. The core calls the hooks through that list, and imports no feature.
//
// The hooks receive an [API], a [Manager] or a [Node], which hold the parts of the core that a feature may use.
package feature

import (
	"context"
	"errors"
	"net/http"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/observe/metric"
	"github.com/meshd/meshd/meshd/problems/checks"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

// Feature is what one feature adds to the core. All fields are optional.
type Feature struct {
	// Routes returns its part of the API.
	Routes func(API) []wire.Route
	// Checks returns its checks for the doctor and the list of problems. A check may keep state, so each call returns new ones.
	Checks func() []check.Check
	// Metrics are read on the leader.
	Metrics Metrics
	// Manager adds its RPC handlers and loops to a manager that is being opened.
	Manager func(*Manager)
	// Node returns its part of a node that is being opened.
	Node func(Node) NodePart

	// Run runs its loops on this machine until the context ends. An error ends the daemon.
	Run func(context.Context) error
	// Calls registers its handlers for the requests that managers send to this machine.
	Calls func(*http.ServeMux)
	// Clean removes what it has on this machine, after the node has left its cluster or was removed from it.
	Clean func() error
	// Explain adds to the explanation of a task's state.
	Explain func(context.Context, member.Control, *store.Task, *report.Explanation)
	// Evacuate moves its work off a running node that is about to be removed by force. It runs on a manager. node is a name or an ID.
	Evacuate func(ctx context.Context, c member.Control, node string)
}

// Metrics are metrics of the whole cluster. The type is a struct of *metric.Desc, from which the manual's table is generated.
type Metrics interface {
	Collect(metric.Sink, *store.View)
}

// List contains the features of a daemon. Its methods call one hook of each, in order.
type List []Feature

// Routes returns the routes of all features.
func (l List) Routes(api API) (out []wire.Route) {
	for _, f := range l {
		if f.Routes != nil {
			out = append(out, f.Routes(api)...)
		}
	}
	return out
}

// Checks returns the checks of the core and of all features.
func (l List) Checks() []check.Check {
	out := checks.All()
	for _, f := range l {
		if f.Checks != nil {
			out = append(out, f.Checks()...)
		}
	}
	return out
}

// Collect sends the metrics of all features.
func (l List) Collect(s metric.Sink, v *store.View) {
	for _, f := range l {
		if f.Metrics != nil {
			f.Metrics.Collect(s, v)
		}
	}
}

// OpenManager lets all features extend a manager.
func (l List) OpenManager(m *Manager) {
	for _, f := range l {
		if f.Manager != nil {
			f.Manager(m)
		}
	}
}

// OpenNode returns the parts that features add to a node.
func (l List) OpenNode(n Node) (parts NodeParts) {
	for _, f := range l {
		if f.Node != nil {
			parts = append(parts, f.Node(n))
		}
	}
	return parts
}

// RegisterCalls registers the handlers of all features for requests of managers.
func (l List) RegisterCalls(calls *http.ServeMux) {
	for _, f := range l {
		if f.Calls != nil {
			f.Calls(calls)
		}
	}
}

// Clean cleans up after all features, also if one fails.
func (l List) Clean() (err error) {
	for _, f := range l {
		if f.Clean != nil {
			err = errors.Join(err, f.Clean())
		}
	}
	return err
}

// Evacuate tells all features that a running node is about to be removed.
func (l List) Evacuate(ctx context.Context, c member.Control, node string) {
	for _, f := range l {
		if f.Evacuate != nil {
			f.Evacuate(ctx, c, node)
		}
	}
}

// Explain lets all features add to the explanation of a task's state.
func (l List) Explain(ctx context.Context, c member.Control, t *store.Task, out *report.Explanation) {
	for _, f := range l {
		if f.Explain != nil {
			f.Explain(ctx, c, t, out)
		}
	}
}
