// Package services handles API requests for services and their tasks, including logs and resource usage. To report usage, it collects the
// figures of each task from the nodes, and sums them by service.
package services

import (
	"context"
	"net/http"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/pinning"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/api/throttle"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/doctor/arrival"
	"github.com/meshd/meshd/meshd/observe/usage"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/logs"
	"github.com/meshd/meshd/orchestrator/store"
)

// Handlers handles the requests about services and tasks.
type Handlers struct {
	// Explain adds what features know of a task.
	Explain func(context.Context, member.Control, *store.Task, *report.Explanation)
	Node    member.Node
	Engine  *engine.Engine
	Images  *pinning.Pinner
	// Ports are the ports of meshd itself, which services cannot publish.
	Ports     spec.NodePorts
	Queue     throttle.Queue
	readers   logs.Readers
	firewalls arrival.Firewalls
}

// Routes returns the routes of all handlers.
func (h *Handlers) Routes() []wire.Route {
	return []wire.Route{
		wire.NewRoute(http.MethodGet, "/services", member.OnManager(h.Node, h.serviceList), access.View),
		wire.NewRoute(http.MethodPost, "/services/create", member.OnManager(h.Node, h.serviceCreate), access.Deploy),
		wire.NewRoute(http.MethodGet, "/services/*", member.OnManager(h.Node, h.serviceInspect), access.View),
		wire.NewRoute(http.MethodDelete, "/services/*", member.OnManager(h.Node, h.serviceRemove), access.Deploy),
		wire.NewRoute(http.MethodPost, "/services/*/update", member.OnManager(h.Node, h.serviceUpdate), access.Operate),
		wire.NewRoute(http.MethodGet, "/services/*/logs", member.Streaming(h.Node, h.serviceLogs), access.View),
		member.HandleRaw(h.Node, report.SearchLogs.Spec, h.searchLogs),
		member.HandleRaw(h.Node, usage.Get.Spec, h.serviceUsage),
		member.HandleRaw(h.Node, usage.GetRequests.Spec, h.serviceRequests),
		wire.NewRoute(http.MethodGet, "/tasks", member.OnManager(h.Node, h.taskList), access.View),
		wire.NewRoute(http.MethodGet, "/tasks/*", member.OnManager(h.Node, h.taskInspect), access.View),
		wire.NewRoute(http.MethodGet, "/tasks/*/logs", member.Streaming(h.Node, h.taskLogs), access.View),
		member.Handle(h.Node, report.ExplainTask, h.taskExplain),
	}
}
