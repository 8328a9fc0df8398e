package meshd

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"strings"

	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/api/devices"
	"github.com/meshd/meshd/meshd/api/forwarding"
	"github.com/meshd/meshd/meshd/api/nodes"
	"github.com/meshd/meshd/meshd/api/projects"
	"github.com/meshd/meshd/meshd/api/users"
	"github.com/meshd/meshd/meshd/doctor/portcheck"
	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/meshd/observe/connections/survey"
	"github.com/meshd/meshd/meshd/observe/usage"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/meshd/selftest"
	"github.com/meshd/meshd/meshd/web/recent"
	"github.com/meshd/meshd/orchestrator/demand"
	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/logs"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/volumes/disk"
)

type apiConfig struct {
	Config
	in      *entrances
	web     *webProxy
	network *dataPlane
	tasks   *taskRuntime
	member  *clusterMember
	watch   *observation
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
	d := &Daemon{cfg.member.Membership, watch.examiner}
	a.cfg = cfg
	a.server = api.New(api.Config{
		Node: d, Examiner: d, TryContainer: d.TryContainer, Reconnect: d.Reconnect, WhySilent: d.WhySilent,
		Images: tasks.runner.Puller.Images(), Projects: tasks.runner.Projects,
		Credentials: tasks.credentials, Archives: &tasks.archives, Custodian: custodian{d.Membership, tasks.runner},
		StartHolder: tasks.startBuildHolder, View: network.state.View, AllowNodes: network.firewall.Allow, Record: network.connections,
		HTTPStatus: cfg.web.process.Status, HTTPCommand: cfg.web.process.Command, Observer: watch.observer, CheckLinks: watch.links.Check,
		Audit: cfg.in.audit, Trusts: trusts, AnyOrigin: cfg.InsecureTCP, Engine: cfg.Engine, PreferOffline: cfg.PreferOffline,
		GossipPort: cfg.ports().Gossip, WireGuardPort: cfg.ports().WireGuard, GivenPorts: cfg.ports().Given,
		HostRoutes: machine.Routes, Version: cfg.Version, Logger: cfg.Logger,
		MeshSubnet:      func(pools []netip.Prefix) (netip.Prefix, error) { return machine.FreeMeshSubnet(cfg.MeshSubnet, pools) },
		HasDockerSocket: func() bool { return machine.HasDockerSocket(cfg.Engine) },
	})
	a.registerCalls(cfg.member.calls)
	return nil
}

func (a *apiServer) start(ctx context.Context, l *loops) {
	for _, listener := range a.cfg.in.api {
		l.Go(func() error { return a.serve(ctx, listener) })
	}
}

func (*apiServer) close() {}

func (a *apiServer) serve(ctx context.Context, l net.Listener) error { return a.server.Serve(ctx, l) }

func (a *apiServer) serveViewers(ctx context.Context, l net.Listener, stack string) error {
	return a.server.ServeViewers(ctx, l, stack)
}

// registerCalls registers the handlers for requests of managers.
func (a *apiServer) registerCalls(calls *http.ServeMux) {
	network, tasks, member, watch := a.cfg.network, a.cfg.tasks, a.cfg.member, a.cfg.watch
	calls.HandleFunc("GET "+recent.Path, func(w http.ResponseWriter, r *http.Request) {
		reports := watch.responses.Recent(r.URL.Query())
		maps.Copy(reports, a.cfg.web.process.Recent(r.Context(), r.URL.Query())) // the proxy knows more
		_ = json.NewEncoder(w).Encode(reports)
	})

	survey.Register(calls, network.connections, network.flushRecord)
	devices.Register(calls, network.gateway.Handshakes)

	logs.Register(calls, tasks.runner)
	logs.RegisterSearch(calls, tasks.runner.Kept.Search)
	projects.Register(calls, tasks.runner.Projects)
	forwarding.Register(calls, tasks.runner.Dial)
	calls.Handle(disk.OrderPath, tasks.disk)
	calls.Handle(sources.PathKeep, sources.KeepHandler(tasks.runner.Puller.KeepImage))
	calls.Handle("GET "+usage.NodePath, tasks.usage)

	calls.HandleFunc("GET "+protocol.PathAddresses, member.serveAddresses)
	calls.Handle("GET "+users.NodePath, member.users)

	selftest.Register(calls, watch.examiner)
	calls.Handle("POST "+demand.NodePath, rpc.Handler(watch.meter.Report))
	calls.Handle("GET "+usage.NodeRequestsPath, rpc.RawHandler(watch.serveRequests))
	calls.HandleFunc("GET "+portcheck.NodePath, portcheck.ServeNode)

	for path := range strings.FieldsSeq("check flows peers trace doctor try activity volumes containers bundle") {
		calls.Handle("GET "+report.NetPath+path, a.server)
	}
	calls.Handle(nodes.EnginePath+"/", a.server.TaskEngine())
}
