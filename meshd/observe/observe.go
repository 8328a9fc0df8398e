// Package observe inspects a node's data plane for monitoring and troubleshooting.
//
// Each of these methods of [Observer] serves one API request:
//
//	Metrics   GET /metrics            all Prometheus metrics
//	Check     GET /mesh/net/check     differences between the desired state and the kernel's
//	Trace     GET /mesh/net/trace     the path of a packet, step by step
//	Flows     GET /mesh/net/flows     load-balanced connections, with their tasks
//	Activity  GET /mesh/net/activity  connection counts by service and client, and the machine's load
//
// An Observer changes nothing, and collects nothing in the background. Each request reads the current state from the [Sources]. The desired
// state comes from the newest view that a manager has sent, compiled in the same way as for the kernel.
package observe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/net/netutil"
	"golang.org/x/time/rate"

	"github.com/meshd/meshd/meshd/observe/metric"
	"github.com/meshd/meshd/meshd/routing/measure"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Config configures an Observer.
type Config struct {
	Sources
	// Features sends the metrics of features.
	Features func(metric.Sink, *store.View)
	// Version is the version of meshd.
	Version string
	Logger  *slog.Logger
	// Clock returns the current time. The default is time.Now.
	Clock func() time.Time
}

// Observer reads the state of one node.
type Observer struct {
	Sources
	features func(metric.Sink, *store.View)
	log      *slog.Logger
	now      func() time.Time
	metrics  http.Handler
	// limited is metrics for TCP, where anybody may connect.
	limited http.Handler
}

// New returns an Observer with its own metrics registry.
func New(c Config) (*Observer, error) {
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.Clock == nil {
		c.Clock = time.Now
	}
	o := &Observer{Sources: c.Sources, features: c.Features, log: c.Logger, now: c.Clock}
	registry := prometheus.NewRegistry()
	for _, collector := range []prometheus.Collector{
		newCollector(o, c.Version),
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	} {
		if err := registry.Register(collector); err != nil {
			return nil, fmt.Errorf("register metrics: %w", err)
		}
	}
	opts := promhttp.HandlerOpts{
		ErrorLog: &scrapeLog{log: c.Logger, warn: rate.Sometimes{Interval: time.Minute}}, ErrorHandling: promhttp.ContinueOnError,
	}
	all := prometheus.Gatherers{registry, proxied{c.Proxy}, measure.Gatherer(c.Responses.Collect)}
	o.metrics = promhttp.HandlerFor(all, opts)
	opts.MaxRequestsInFlight = maxScrapes
	o.limited = &sourceQueue{Handler: promhttp.HandlerFor(all, opts)}
	return o, nil
}

// Metrics returns the handler for scrapes on the API's socket.
func (o *Observer) Metrics() http.Handler { return o.metrics }

// Limits for scrapes over TCP, where anybody may connect. Each scrape reads the kernel's tables.
const (
	// maxScrapes is the number of concurrent scrapes. Further ones get status 503. Each source has one at a time, and its
	// further ones wait.
	maxScrapes = 8
	// maxScrapers is the number of connections. Further ones wait. No source gets more than an eighth: maxScrapersPerSource is the number from one source.
	// Further ones are closed.
	maxScrapers, maxScrapersPerSource = 64, 8
	// scrapeTime limits reading a request, answerTime writing the response, and idleTime the wait for the next request.
	// Prometheus reconnects if the connection was closed.
	scrapeTime, answerTime, idleTime = 10 * time.Second, 30 * time.Second, 5 * time.Second
	// maxHeader is the maximum size of a request header in bytes.
	maxHeader = 16 << 10
)

// Serve serves the metrics at /metrics on a TCP address until ctx ends. With the host ClusterHost, only machines of the cluster may read them.
func (o *Observer) Serve(ctx context.Context, addr string) error {
	l, err := o.listen(ctx, addr)
	if err != nil {
		return fmt.Errorf("listen for metrics: %w", err)
	}
	return o.serve(ctx, l)
}

func (o *Observer) serve(ctx context.Context, l net.Listener) error {
	srv := o.server()
	stop := context.AfterFunc(ctx, func() { _ = srv.Close() }) // Prometheus repeats an interrupted scrape
	defer stop()
	o.log.Info("serving metrics", "address", l.Addr())
	if err := srv.Serve(netutil.LimitListener(rpc.LimitSources(l, maxScrapersPerSource), maxScrapers)); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve metrics: %w", err)
	}
	return nil
}

func (o *Observer) server() *http.Server {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", o.limited)
	return &http.Server{
		Handler: mux, ReadTimeout: scrapeTime, WriteTimeout: answerTime, IdleTimeout: idleTime, MaxHeaderBytes: maxHeader,
		ErrorLog: slog.NewLogLogger(o.log.Handler(), slog.LevelDebug),
	}
}

// desiredView returns the current view, or an error if no manager has sent one.
func (o *Observer) desiredView() (View, error) {
	v := o.Dataplane.Snapshot()
	switch {
	case v.Self == "":
		return v, rpc.Errorf(errdefs.ErrUnavailable, `This node is not part of a swarm. Use "meshctl swarm init" or "meshctl swarm join" first.`)
	case !v.Received:
		return v, rpc.Errorf(errdefs.ErrUnavailable, "This node has not received the state of its networks from a manager yet. Check that the control port of a manager is reachable. Until then, the data plane keeps its previous state.")
	}
	return v, nil
}

// scrapeLog logs errors of scrapes. It implements promhttp.Logger. Clients cause such an error by closing the connection.
type scrapeLog struct {
	log  *slog.Logger
	warn rate.Sometimes
}

func (l *scrapeLog) Println(v ...any) {
	l.warn.Do(func() { l.log.Warn("metrics scrape failed", "error", strings.TrimSpace(fmt.Sprintln(v...))) })
}
