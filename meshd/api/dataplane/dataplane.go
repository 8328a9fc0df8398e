// Package dataplane handles requests that inspect the data plane: metrics, checks, flows and traces.
package dataplane

import (
	"context"
	"net/http"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/throttle"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/observe"
	"github.com/meshd/meshd/meshd/report"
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
	checks   throttle.Shared[observe.Reports]
}

// Routes returns the routes of all handlers.
func (h *Handlers) Routes() []wire.Route {
	return []wire.Route{
		wire.NewRoute(http.MethodGet, "/metrics", h.metrics, access.ViewAll),
		wire.NewRoute(http.MethodGet, "/mesh/net/check", h.netCheck, access.ViewAll),
		wire.NewRoute(http.MethodGet, "/mesh/net/checks", h.netChecks, access.ViewAll),
		wire.NewRoute(http.MethodGet, "/mesh/net/flows", h.netFlows, access.ViewAll),
		wire.NewRoute(http.MethodGet, report.PeersPath, h.netPeers, access.ViewAll),
		wire.NewRoute(http.MethodGet, "/mesh/net/trace", h.netTrace, access.ViewAll),
		wire.NewRoute(http.MethodGet, "/mesh/net/activity", h.netActivity, access.ViewAll),
		wire.NewRoute(http.MethodGet, "/mesh/net/lags", member.OnManager(h.Node, h.netLags), access.ViewAll),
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

func (h *Handlers) checkSelf(ctx context.Context) (observe.Report, error) {
	if h.Observer == nil {
		return observe.Report{}, ErrNoObserver
	}
	return h.Observer.Check(ctx)
}

func (h *Handlers) netCheck(w http.ResponseWriter, r *http.Request) error {
	report, err := h.checkSelf(r.Context())
	if err != nil {
		return err
	}
	wire.Reply(w, http.StatusOK, report)
	return nil
}

// netLags returns the nodes that have a session with this manager, and the networks that they have not updated yet. The
// result includes all changes that were acknowledged before the request.
func (h *Handlers) netLags(w http.ResponseWriter, r *http.Request, c member.Control) error {
	nodes, lags, err := c.Lags(r.Context())
	if err != nil {
		return err
	}
	wire.Reply(w, http.StatusOK, observe.Lags{Watched: nodes, Lags: lags})
	return nil
}

func (h *Handlers) netFlows(w http.ResponseWriter, r *http.Request) error {
	if h.Observer == nil {
		return ErrNoObserver
	}
	flows, err := h.Observer.Flows(r.Context(), r.URL.Query().Get("service"), wire.IsSet(r, "all"))
	if err != nil {
		return err
	}
	wire.ReplyList(w, flows)
	return nil
}

func (h *Handlers) netPeers(w http.ResponseWriter, _ *http.Request) error {
	if h.Observer == nil {
		return ErrNoObserver
	}
	wire.ReplyList(w, h.Observer.Links())
	return nil
}

func (h *Handlers) netActivity(w http.ResponseWriter, r *http.Request) error {
	if h.Observer == nil {
		return ErrNoObserver
	}
	activity, err := h.Observer.Activity(r.Context())
	if err != nil {
		return err
	}
	wire.Reply(w, http.StatusOK, activity)
	return nil
}

func (h *Handlers) netTrace(w http.ResponseWriter, r *http.Request) error {
	if h.Observer == nil {
		return ErrNoObserver
	}
	from, to := r.URL.Query().Get("from"), r.URL.Query().Get("to")
	if from == "" || to == "" {
		return fault.Invalid("the query parameters from and to are required")
	}
	trace, err := h.Observer.Trace(r.Context(), from, to)
	if err != nil {
		return err
	}
	wire.Reply(w, http.StatusOK, trace)
	return nil
}
