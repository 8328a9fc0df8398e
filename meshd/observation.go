package meshd

import (
	"context"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/meshd/dataplane"
	"github.com/meshd/meshd/meshd/doctor/linkwatch"
	"github.com/meshd/meshd/meshd/membership"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/meshd/observe"
	"github.com/meshd/meshd/meshd/observe/responses"
	"github.com/meshd/meshd/meshd/problems"
	"github.com/meshd/meshd/meshd/problems/conditions"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/meshd/selftest"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/policy/lookups"
)

type observationConfig struct {
	Config
	cluster  *node.Current
	network  *dataPlane
	tasks    *taskRuntime
	features *featureSet
}

// observation measures and checks the other parts, and tells the managers what is wrong.
type observation struct {
	cfg       observationConfig
	observer  *observe.Observer
	examiner  *selftest.Examiner
	links     *linkwatch.Watcher
	responses *responses.Counter
}

func (o *observation) open(ctx context.Context, cfg observationConfig) (err error) {
	network, tasks := cfg.network, cfg.tasks
	o.cfg = cfg
	o.links = linkwatch.New(linkwatch.Config{
		Overlay: network.Overlay, Cluster: o.knownNodes, Ask: o.askWitness, Logger: cfg.Logger,
	})
	o.examiner = selftest.New(ctx, selftest.Config{
		Node: cfg.cluster.Node, Runner: tasks.runner, Links: o.links, Dataplane: network.state, Overlay: network.Overlay,
		Datapath: network.Path, Balancer: network.Balancer.Why, Gateway: network.gateway.Failure,
		StateDir: cfg.StateDir, ProofFile: cfg.proofFile(), Engine: cfg.Engine, Ports: cfg.ports(),
		BesideSwarm: cfg.BesideSwarm, PublishOn: cfg.PublishOn, Version: cfg.Version, Logger: cfg.Logger,
	})
	o.responses = responses.New(responses.Config{
		Take: network.Balancer.TakeResponses, Networks: func() []protocol.Network { return network.state.View().Networks }, Logger: cfg.Logger,
	})
	o.observer, err = observe.New(observe.Config{
		Sources: observe.Sources{
			Dataplane: network.state, Kernel: network, Overlay: network.Overlay, Reconciler: network.reconciler, Balancer: network.Balancer,
			Resolver: network.resolver, Policy: observedPolicy{network.Policy, network.resolver.Lookups}, Record: network.connections,
			Proxy: network.proxy, Tasks: tasks, Responses: o.responses, Peers: o.links.Peers,
			Member: func() observe.Member { return observeNode(ctx, cfg.cluster.Node(), cfg.Logger) },
		},
		Features: cfg.features.list.Collect, Version: cfg.Version, Logger: cfg.Logger,
	})
	return err
}

func (o *observation) start(ctx context.Context, l *loops) {
	if o.cfg.MetricsAddr != "" {
		l.Go(func() error { return o.observer.Serve(ctx, o.cfg.MetricsAddr) })
	}
}

func (*observation) close() {}

// monitor is node.Config.Monitor. It runs while the node is in a cluster.
func (o *observation) monitor(ctx context.Context, n *node.Node) {
	network := o.cfg.network
	var others sync.WaitGroup
	defer others.Wait()
	others.Go(func() { selftest.Prove(ctx, o.examiner, n) })
	others.Go(func() { o.links.Run(ctx) })
	conditions.Run(ctx, conditions.Sources{
		Dataplane: network.state, Kernel: network, Proxy: network.proxy, Tasks: o.cfg.tasks, Links: o.links, Responses: o.responses,
		Node: examinedNode{n, o.examiner}, Agent: n.Agent, Certificate: n.Keeper, Peers: n.Liveness.Peers(), Manager: n.Manager != nil,
		StateDir: o.cfg.StateDir, Statfs: unix.Statfs,
	}, n.Client, o.cfg.Logger)
}

func (o *observation) knownNodes() (self string, nodes []protocol.Node) {
	if n := o.cfg.cluster.Node(); n != nil {
		self = n.Record().NodeID
	}
	return self, o.cfg.network.state.View().Nodes
}

// askWitness asks another node, through a manager, which probes have reached it.
func (o *observation) askWitness(ctx context.Context, q linkwatch.Question) (overlay.Arrival, error) {
	n := o.cfg.cluster.Node()
	if n == nil {
		return overlay.Arrival{}, membership.ErrNotInSwarm
	}
	return linkwatch.AskManager(ctx, n.Client, n.Agent.Manager, q)
}

// serveRequests tells a manager of the requests that the proxy and the load balancer have seen.
func (o *observation) serveRequests(r *http.Request) (any, error) {
	samples, err := o.cfg.network.proxy.Requests(r.Context())
	return append(samples, o.responses.Samples()...), err
}

// observedPolicy implements observe.Policy.
type observedPolicy struct {
	*dataplane.Policy
	*lookups.Table
}

// examinedNode implements conditions.Node.
type examinedNode struct {
	*node.Node
	examiner *selftest.Examiner
}

// Checkup runs the cheap checks of the doctor.
func (n examinedNode) Checkup() []report.Finding { return selftest.Checkup(n.examiner, n.Node) }

// Stamp changes when Checkup should run early.
func (n examinedNode) Stamp() string { return selftest.Stamp(n.examiner) }

// observeTimeout is the timeout for this manager's dispatcher to process the changes in its store.
const observeTimeout = time.Second

// observeNode returns the state of a node in the swarm, for metrics. n may be nil.
func observeNode(ctx context.Context, n *node.Node, log *slog.Logger) observe.Member {
	if n == nil {
		return observe.Member{}
	}
	out := observe.Member{CertificateExpires: n.Keeper.NotAfter(), Tasks: n.Agent.TaskStates()}
	if n.Manager != nil {
		stats := n.Manager.Stats()
		out.Raft = &stats
		if stats.Leading {
			cluster := n.Manager.ClusterStats()
			out.Cluster, out.Store = &cluster, n.Manager.Store()
			n.Manager.Store().View(func(v *store.View) { out.Problems = problems.Show(v, true, n.Manager.Trouble(), "") })
		}
		ctx, cancel := context.WithTimeout(ctx, observeTimeout)
		defer cancel()
		var err error
		out.Watched, out.Lags, err = n.Manager.Lags(ctx)
		if err != nil {
			log.Warn("cannot determine which nodes lag", "error", err)
		}
	}
	return out
}
