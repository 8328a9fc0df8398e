package meshd

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"maps"
	"net/http"
	"net/netip"

	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/doctor/linkwatch"
	"github.com/meshd/meshd/meshd/doctor/portcheck"
	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/meshd/observe/usage"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/meshd/routing/recent"
	"github.com/meshd/meshd/meshd/selftest"
	"github.com/meshd/meshd/orchestrator/logs"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/overlay"
)

type apiConfig struct {
	Config
	in       *entrances
	network  *dataPlane
	tasks    *taskRuntime
	features *featureSet
	watch    *observation
	member   *clusterMember
}

// apiServer serves Docker's API and meshd's own to clients, and this node's share of them to managers.
type apiServer struct {
	cfg    apiConfig
	server *api.Server
}

func (a *apiServer) open(_ context.Context, cfg apiConfig) error {
	network, tasks, watch := cfg.network, cfg.tasks, cfg.watch
	var trusts func([]*x509.Certificate) error
	if cfg.TLS != nil {
		trusts = cfg.TLS.Trusts
	}
	a.cfg = cfg
	a.server = api.New(api.Config{
		Node: cfg.member, Features: cfg.features.list, Engine: cfg.Engine, Version: cfg.Version, Ports: cfg.ports(),
		Audit: cfg.in.audit, AnyOrigin: cfg.InsecureTCP, Trusts: trusts,
		Credentials: tasks.credentials, PreferOffline: cfg.PreferOffline,
		Host: apiHost{cfg}, Membership: cfg.member, Observer: watch.observer, Examiner: apiExaminer{watch.examiner, watch.links},
		Custodian: custodian{cfg.member.Membership, cfg.features.Compose}, StartHolder: tasks.startBuildHolder, View: network.state.View,
		Logger: cfg.Logger,
	})
	a.registerCalls(cfg.in.calls)
	return nil
}

func (a *apiServer) start(ctx context.Context, l *loops) {
	for _, listener := range a.cfg.in.api {
		l.Go(func() error { return a.server.Serve(ctx, listener) })
	}
	l.Go(func() error {
		for {
			select {
			case serve := <-a.cfg.in.later:
				go serve(a.server) // the owner of the socket waits for it
			case <-ctx.Done():
				return nil
			}
		}
	})
}

func (*apiServer) close() {}

// registerCalls registers the handlers for requests of managers.
func (a *apiServer) registerCalls(calls *http.ServeMux) {
	tasks, watch := a.cfg.tasks, a.cfg.watch
	calls.HandleFunc("GET "+recent.Path, func(w http.ResponseWriter, r *http.Request) {
		reports := watch.responses.Recent(r.URL.Query())
		maps.Copy(reports, a.cfg.network.proxy.Recent(r.Context(), r.URL.Query())) // the proxy knows more
		_ = json.NewEncoder(w).Encode(reports)
	})

	logs.Register(calls, tasks.runner)
	logs.RegisterSearch(calls, tasks.runner.Kept.Search)
	calls.Handle("GET "+usage.NodePath, tasks.usage)

	selftest.Register(calls, watch.examiner)
	calls.Handle("GET "+usage.NodeRequestsPath, rpc.RawHandler(watch.serveRequests))
	calls.HandleFunc("GET "+portcheck.NodePath, portcheck.ServeNode)

	a.server.RegisterCalls(calls)
}

// apiHost describes this machine to the API.
type apiHost struct{ cfg apiConfig }

// Routes implements api.Host.
func (apiHost) Routes() ([]overlay.HostRoute, error) { return machine.Routes() }

// MeshSubnet implements api.Host.
func (h apiHost) MeshSubnet(pools []netip.Prefix) (netip.Prefix, error) {
	return machine.FreeMeshSubnet(h.cfg.MeshSubnet, pools)
}

// AllowNodes implements api.Host.
func (h apiHost) AllowNodes(addrs []netip.Addr) error { return h.cfg.network.firewall.Allow(addrs) }

// HasDockerSocket implements api.Host.
func (h apiHost) HasDockerSocket() bool { return machine.HasDockerSocket(h.cfg.Engine) }

// apiExaminer adds the check of links to the self-tests.
type apiExaminer struct {
	*selftest.Examiner
	links *linkwatch.Watcher
}

// CheckLinks implements the API's Examiner.
func (e apiExaminer) CheckLinks(ctx context.Context) []report.Finding { return e.links.Check(ctx) }
