// Package dataplane handles requests that inspect the data plane: metrics, checks, flows and traces.
package dataplane

import (
	"context"
	"net/http"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/throttle"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/observe"
	"github.com/meshd/meshd/meshd/report"
)

// The endpoints that meshctl does not call. Their types need Linux.
var (
	// GetActivity returns the load of a node, and the connections that it balances.
	GetActivity = endpoint.Get[observe.Activity](report.NetPath+"activity", access.ViewAll, endpoint.PerNode)
	// getLags returns the nodes that have a session with this manager, and the networks that they have not updated yet. The result
	// includes all changes that were acknowledged before the request.
	getLags = endpoint.Get[observe.Lags](report.NetPath+"lags", access.ViewAll, endpoint.Manager)
)

// Observer inspects the data plane of this node, which may be a worker.
type Observer interface {
	// Metrics returns a handler for metrics in Prometheus' format.
	Metrics() http.Handler
	// Check compares the desired state with the kernel.
	Check(ctx context.Context) (observe.Report, error)
	// Flows returns the load-balanced connections of a service, or of all services if service is empty. all includes
	// closed connections.
	Flows(ctx context.Context, service string, all bool) ([]observe.Flow, error)
	// Activity returns the load of this node, and the connections that it balances, counted by service and client.
	Activity(ctx context.Context) (observe.Activity, error)
	// Links returns the paths to other nodes.
	Links() []report.Peer
	// Trace returns the path of a packet from a container of this node.
	Trace(ctx context.Context, from, to string) (observe.Trace, error)
}

// Handlers handles the requests about the data plane. api.Config describes the fields.
type Handlers struct {
	Node     member.Node
	Observer Observer
	checks   throttle.Shared[report.Checks]
}

// Routes returns the routes of all handlers.
func (h *Handlers) Routes() []wire.Route {
	return []wire.Route{
		wire.NewRoute(http.MethodGet, "/metrics", h.metrics, access.ViewAll),
		member.Handle(h.Node, report.CheckNode, h.checkSelf),
		member.Handle(h.Node, report.CheckNodes, h.checkAll),
		member.HandleList(h.Node, report.ListFlows, h.flows),
		member.HandleList(h.Node, report.ListPeers, h.peers),
		member.Handle(h.Node, report.TracePacket, h.trace),
		member.Handle(h.Node, GetActivity, h.activity),
		member.Handle(h.Node, getLags, lags),
	}
}

// ErrNoObserver is the response of a daemon without a data plane.
var ErrNoObserver = fault.New(http.StatusNotImplemented, "this daemon does not support inspection of its data plane")

func (h *Handlers) metrics(w http.ResponseWriter, r *http.Request) error {
	if h.Observer == nil {
		return ErrNoObserver
	}
	h.Observer.Metrics().ServeHTTP(w, r)
	return nil
}

func (h *Handlers) checkSelf(r member.Request, _ endpoint.None) (report.Check, error) {
	if h.Observer == nil {
		return report.Check{}, ErrNoObserver
	}
	return h.Observer.Check(r.Context())
}

func lags(r member.Request, _ endpoint.None) (observe.Lags, error) {
	watched, lagging, err := r.Control.Lags(r.Context())
	return observe.Lags{Watched: watched, Lags: lagging}, err
}

func (h *Handlers) flows(r member.Request) ([]report.Flow, error) {
	if h.Observer == nil {
		return nil, ErrNoObserver
	}
	return h.Observer.Flows(r.Context(), r.URL.Query().Get("service"), wire.IsSet(r.Request, "all"))
}

func (h *Handlers) peers(member.Request) ([]report.Peer, error) {
	if h.Observer == nil {
		return nil, ErrNoObserver
	}
	return h.Observer.Links(), nil
}

func (h *Handlers) activity(r member.Request, _ endpoint.None) (observe.Activity, error) {
	if h.Observer == nil {
		return observe.Activity{}, ErrNoObserver
	}
	return h.Observer.Activity(r.Context())
}

func (h *Handlers) trace(r member.Request, _ endpoint.None) (report.Trace, error) {
	if h.Observer == nil {
		return report.Trace{}, ErrNoObserver
	}
	from, to := r.URL.Query().Get("from"), r.URL.Query().Get("to")
	if from == "" || to == "" {
		return report.Trace{}, fault.Invalid("the query parameters from and to are required")
	}
	return h.Observer.Trace(r.Context(), from, to)
}
