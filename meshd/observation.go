package meshd

import (
	"context"
	"net/http"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/conntable"
	"github.com/meshd/meshd/meshd/dataplane"
	"github.com/meshd/meshd/meshd/dataplane/meter"
	"github.com/meshd/meshd/meshd/doctor/linkwatch"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/meshd/observe"
	"github.com/meshd/meshd/meshd/observe/connections/survey"
	"github.com/meshd/meshd/meshd/observe/responses"
	"github.com/meshd/meshd/meshd/problems/conditions"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/meshd/selftest"
	"github.com/meshd/meshd/orchestrator/protocol"
)

type observationConfig struct {
	Config
	web     *webProxy
	network *dataPlane
	tasks   *taskRuntime
	member  *clusterMember
}

// observation measures and checks the other parts, and tells the managers what is wrong.
type observation struct {
	cfg       observationConfig
	observer  *observe.Observer
	examiner  *selftest.Examiner
	links     *linkwatch.Watcher
	responses *responses.Counter
	meter     *meter.Meter
}

func (o *observation) open(ctx context.Context, cfg observationConfig) (err error) {
	network, tasks := cfg.network, cfg.tasks
	o.cfg = cfg
	o.links = linkwatch.New(linkwatch.Config{
		Overlay: network.Overlay, Cluster: o.knownNodes, Ask: clusterLink{cfg.member}.askWitness, Logger: cfg.Logger,
	})
	o.examiner = selftest.New(ctx, selftest.Config{
		Node: cfg.member.Node, Runner: tasks.runner, Links: o.links, Dataplane: network.state, Overlay: network.Overlay,
		Datapath: network.Path, Balancer: network.Balancer.Why, Gateway: network.gateway.Failure,
		StateDir: cfg.StateDir, ProofFile: cfg.proofFile(), Engine: cfg.Engine, Ports: cfg.ports(),
		BesideSwarm: cfg.BesideSwarm, PublishOn: cfg.PublishOn, Version: cfg.Version, Logger: cfg.Logger,
	})
	o.responses = responses.New(responses.Config{
		Take: network.Balancer.TakeResponses, Networks: func() []protocol.Network { return network.state.View().Networks }, Logger: cfg.Logger,
	})
	o.meter = meter.New(meter.Config{
		Uses: network.Balancer.AllUses, Contacts: network.Balancer.Contacts, Held: network.holder.Held,
		Dataplane: network.state, Namespace: network.Overlay.Namespace, Proxies: cfg.web.process.Use,
		CPU: tasks.usage.CPU, Deaf: tasks.runner.Deaf, File: cfg.meterFile(), Logger: cfg.Logger,
	})
	o.observer, err = observe.New(observe.Config{Sources: o.sources(), Version: cfg.Version, Logger: cfg.Logger})
	return err
}

func (o *observation) start(ctx context.Context, l *loops) {
	l.Go(func() error { return o.meter.Run(ctx) })
	if o.cfg.MetricsAddr != "" {
		l.Go(func() error { return o.observer.Serve(ctx, o.cfg.MetricsAddr) })
	}
}

func (*observation) close() {}

// sources returns what metrics and traces are read from.
func (o *observation) sources() observe.Sources {
	web, network, tasks := o.cfg.web, o.cfg.network, o.cfg.tasks
	return observe.Sources{
		Overlay: network.Overlay, DataPath: network.Path.String(), Keeper: network.reconciler, Balancer: network.Balancer,
		Enforcer: network.Policy, Resolver: network.resolver, Lookups: network.resolver.Lookups, Record: network.connections,
		View: network.state.Snapshot, Overlap: network.state.Overlap, Inside: network.state.Inside, Limits: network.readLimits,
		Maps: func() ([]observe.MapFill, error) { return dataplane.MapFills(network.Overlay, network.Balancer) },
		Tables: func() (map[string]conntable.Status, error) {
			return dataplane.ConnectionTables(network.Balancer, network.Policy)
		},
		UserChains: func() (report.UserChains, error) { return network.state.UserChains(network.Path) },

		Proxy: web.process.Metrics, Samples: web.process.Requests, Redirects: web.redirects.Redirects,
		EngineDirs: tasks.runner.EngineDirs, Usage: tasks.usage.Counters,
		Member: o.cfg.member.Observe, Sockets: observe.Sockets, Peers: o.links.Peers, Responses: o.responses,
	}
}

// monitor is node.Config.Monitor. It runs while the node is in a cluster.
func (o *observation) monitor(ctx context.Context, n *node.Node) {
	network, tasks, port := o.cfg.network, o.cfg.tasks, o.cfg.member.users
	var others sync.WaitGroup
	defer others.Wait()
	others.Go(func() { selftest.Prove(ctx, o.examiner, n) })
	others.Go(func() { o.links.Run(ctx) })
	if n.Manager != nil {
		others.Go(func() { survey.Copy(ctx, network.connections, n.Manager) })
		defer port.Attach(n.Manager, n.Record().NodeID)()
	}
	conditions.Run(ctx, conditions.Sources{
		Dirs: func() []string { return append(tasks.runner.EngineDirs(), o.cfg.StateDir) }, Statfs: unix.Statfs,
		Ping: tasks.runner.Engine.Ping, Largest: tasks.runner.Largest, Shortages: tasks.usage.Shortages,
		Dataplane: network.state, View: network.state.View, Traffic: network.Balancer.Traffic,
		Lookups: network.resolver.Forwarded, Limits: network.readLimits, Vitals: o.cfg.web.process.Vitals, API: port.Look,
		Certificate: n.Keeper, Manager: n.Manager != nil, Machine: n.Conditions, Peers: n.Liveness.Peers(),
		Intruders: n.Agent.Intruders, ReplacedDirectories: n.Agent.ReplacedDirectories,
		Maps: o.observer.Maps, Tables: o.observer.Tables, Links: o.links, Responses: o.responses.Attempts,
		UnconfirmedPorts: network.state.UnconfirmedPorts, RefusedWrites: tasks.refusedWrites.Recent,
		Checkup: func() []report.Finding { return selftest.Checkup(o.examiner, n) },
		Stamp:   func() string { return selftest.Stamp(o.examiner) },
	}, n.Agent, n.Client, o.cfg.Logger)
}

func (o *observation) knownNodes() (self string, nodes []protocol.Node) {
	if n := o.cfg.member.Node(); n != nil {
		self = n.Record().NodeID
	}
	return self, o.cfg.network.state.View().Nodes
}

// serveRequests tells a manager of the requests that the proxy and the load balancer have seen.
func (o *observation) serveRequests(r *http.Request) (any, error) {
	samples, err := o.cfg.web.process.Requests(r.Context())
	return append(samples, o.responses.Samples()...), err
}
