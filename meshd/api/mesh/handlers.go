// Package mesh handles requests that Docker's API does not have. They are about the data plane, the health of nodes, and the
// reasons why a task does not run.
//
// This package is internal to meshd. Other modules should not import it.
package mesh

import (
	"context"
	"net/http"
	"net/netip"
	"net/url"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/dashboard"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/observe"
	"github.com/meshd/meshd/meshd/observe/connections"
	"github.com/meshd/meshd/meshd/web"
)

// Handlers handles requests that Docker's API does not have.
type Handlers struct {
	Config
	// Concurrent requests share the results of these. fullExaminations start a container on every node.
	examinations, fullExaminations sharedCall[doctor.Reports]
	checks                         sharedCall[observe.Reports]
	// pageFiles returns the dashboard's files. The first call compresses them.
	pageFiles func() (dashboard.Files, error)
	live      dashboard.Live
	// activity is collected once for all dashboards that show it. streams limits them, and those that follow the state.
	activity sharedCall[dashboard.Activity]
	meter    dashboard.Meter
	streams  *semaphore.Weighted
	// collections limits the reports that are being collected from many nodes.
	collections *semaphore.Weighted
}

// Config configures Handlers.
type Config struct {
	Node member.Node
	// Observer handles /metrics and /mesh/net. If it is nil, these requests fail.
	Observer Observer
	// Record has the connections that policy has refused or audited. If it is nil, requests for them fail.
	Record *connections.Recorder
	// Examiner handles /mesh/doctor. If it is nil, these requests fail.
	Examiner Examiner
	// TryContainer tests the network from inside a container on this node. It may be nil.
	TryContainer func(context.Context) ([]doctor.Finding, error)
	// AllowNodes opens this node's firewall for machines that are about to join.
	AllowNodes func([]netip.Addr) error
	// HTTPStatus returns what this node serves by host name, or only the route that a URL takes. It may be nil.
	HTTPStatus func(context.Context, *url.URL) (web.Status, error)
	// HTTPCommand runs a command that changes certificates. If it is nil, these requests fail.
	HTTPCommand func(context.Context, string, web.Arguments) ([]web.Outcome, error)
	// VolumeSizes returns the sizes of this node's volumes in bytes.
	VolumeSizes func(context.Context) (map[string]uint64, error)
	Ports       spec.NodePorts
	// Version is meshd's own version.
	Version string
}

// New returns the handlers.
func New(c Config) *Handlers {
	return &Handlers{
		Config: c, pageFiles: sync.OnceValues(dashboard.PageFiles), live: dashboard.Live{Version: c.Version, HTTP: c.proxyStatus}, streams: semaphore.NewWeighted(maxStreams),
		collections: semaphore.NewWeighted(maxCollections),
	}
}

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
	// Trace returns the path of a packet from a container of this node.
	Trace(ctx context.Context, from, to string) (observe.Trace, error)
}

// Examiner examines this machine and its connections to other nodes.
type Examiner interface {
	Examine(ctx context.Context) doctor.Report
}
