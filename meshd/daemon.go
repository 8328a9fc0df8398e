// Package meshd implements the daemon of one node. It connects the control plane and the data plane. Import it to build
// the daemon into a program of your own.
//
// # Running a node
//
// [Run] runs the node until its context ends. It needs root and a Docker Engine. The daemon starts its own executable
// again for helper processes, so the main function must first serve the [Helpers]:
//
//	if len(os.Args) > 1 {
//		if helper := meshd.Helpers()[os.Args[1]]; helper != nil {
//			if err := helper(os.Args[2:]); err != nil {
//				log.Fatal(err)
//			}
//			return
//		}
//	}
//	err := meshd.Run(ctx, meshd.Config{
//		StateDir:  meshd.DefaultStateDir,
//		RunDir:    meshd.DefaultRunDir,
//		Socket:    meshd.DefaultSocket,
//		PluginDir: meshd.DefaultPluginDir,
//		Engine:    "/var/run/docker.sock",
//		Logger:    slog.Default(),
//	})
//
// Control the node through Docker's API on Config.Socket, with any Docker client. That includes creating or joining a
// swarm. Until then, no port is open for other nodes.
//
// Containers, pinned eBPF programs and links keep working after Run has returned, and a standby process resolves the
// containers' names.
//
// # Other types
//
// [OpenStandalone] opens a manager without an engine or a data plane, for simulated clusters.
//
// Some methods of [Daemon] and [Standalone] take or return types of internal packages. The parts of the daemon call each
// other through them, and a program that runs a node needs none of them.
package meshd

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/conntable"
	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/ebpf"
	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/api/devices"
	"github.com/meshd/meshd/meshd/api/forwarding"
	"github.com/meshd/meshd/meshd/api/nodes"
	"github.com/meshd/meshd/meshd/api/projects"
	"github.com/meshd/meshd/meshd/api/users"
	"github.com/meshd/meshd/meshd/dataplane"
	"github.com/meshd/meshd/meshd/dataplane/meter"
	"github.com/meshd/meshd/meshd/dataplane/reset"
	"github.com/meshd/meshd/meshd/dataplane/standby"
	"github.com/meshd/meshd/meshd/dataplane/wake"
	"github.com/meshd/meshd/meshd/doctor/arrival"
	"github.com/meshd/meshd/meshd/doctor/linkwatch"
	"github.com/meshd/meshd/meshd/doctor/portcheck"
	"github.com/meshd/meshd/meshd/floating"
	"github.com/meshd/meshd/meshd/host/firewall"
	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/meshd/host/sockets"
	"github.com/meshd/meshd/meshd/membership"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/meshd/observe"
	"github.com/meshd/meshd/meshd/observe/connections"
	"github.com/meshd/meshd/meshd/observe/connections/survey"
	"github.com/meshd/meshd/meshd/observe/responses"
	"github.com/meshd/meshd/meshd/observe/usage"
	"github.com/meshd/meshd/meshd/observe/usage/recorder"
	"github.com/meshd/meshd/meshd/problems/conditions"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/meshd/selftest"
	"github.com/meshd/meshd/meshd/web/launch"
	"github.com/meshd/meshd/meshd/web/recent"
	"github.com/meshd/meshd/meshd/web/redirect"
	"github.com/meshd/meshd/orchestrator/agent/runner"
	"github.com/meshd/meshd/orchestrator/demand"
	"github.com/meshd/meshd/orchestrator/fence/guard"
	"github.com/meshd/meshd/orchestrator/images"
	"github.com/meshd/meshd/orchestrator/images/credentials"
	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/logs"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/volumes/archive"
	"github.com/meshd/meshd/orchestrator/volumes/backups/pause"
	"github.com/meshd/meshd/orchestrator/volumes/disk"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/attach"
	"github.com/meshd/meshd/overlay/floating/hook"
	"github.com/meshd/meshd/overlay/vpn"
)

// Daemon is one running node.
type Daemon struct {
	*membership.Membership
	*selftest.Examiner

	log      *slog.Logger
	resolver *dataplane.Resolver
	overlay  *overlay.Overlay
	policy   *dataplane.Policy
	driver   *attach.Driver
	edge     *dataplane.Balancer
	balancer *ipvs.Reconciler // applies the desired state to edge
	data     *dataplane.Dataplane
	images   *images.Server
	runner   *runner.Runtime
	disk     *disk.Node
	archives archive.Streams
	pauser   *pause.Pauser
	gateway  *vpn.Gateway
	firewall *firewall.Firewall
	proxy    *launch.Proxy
	calls    *redirect.Redirector
	observer *observe.Observer
	recorder *recorder.Recorder
	answers  *responses.Counter
	record   *connections.Recorder
	meter    *meter.Meter
	api      *api.Server
	viewers  *sockets.Viewers
	users    *users.Port
	waker    *wake.Waker
	held     *wake.Holder
	limits   *dataplane.KernelLimits
	links    *linkwatch.Watcher

	credentials *credentials.Helpers
}

// Run runs a node's daemon until ctx ends or an essential part fails.
func Run(ctx context.Context, cfg Config) error {
	for _, dir := range []string{cfg.StateDir, cfg.driverDir(), cfg.RunDir, cfg.PluginDir, filepath.Dir(cfg.Socket)} {
		if err := os.MkdirAll(dir, 0o711); err != nil {
			return fmt.Errorf("create directory: %w", err)
		}
	}
	g, ctx := errgroup.WithContext(ctx)
	listeners, err := sockets.Open(sockets.Config{Path: cfg.Socket, Group: cfg.Group, Logger: cfg.Logger})
	if err != nil {
		return err
	}
	handoff, err := sockets.ListenHandoff(handoffSocket(cfg.RunDir))
	if err != nil {
		return err
	}
	listeners = append(listeners, handoff)
	certificates, err := listenStorage(cfg.RunDir)
	if err != nil {
		return err
	}
	d, err := newDaemon(ctx, cfg)
	if err != nil {
		return err
	}
	driver := startPart(ctx, d.driver.Run)
	defer d.close(driver.stop)
	hosts, err := cfg.tcp().Listen()
	if err != nil {
		return err
	}
	defer d.policy.Start(ctx)()
	defer d.record.Start(ctx)()
	defer d.disk.Start(ctx)()
	g.Go(func() error { return driver.watch(ctx) })
	g.Go(func() error { return d.overlay.Run(ctx) })
	g.Go(func() error { return d.balancer.Run(ctx) })
	g.Go(func() error { return d.edge.Run(ctx) })
	g.Go(func() error { return d.data.Run(ctx) })
	g.Go(func() error { return d.firewall.Run(ctx) })
	g.Go(func() error { return d.recorder.Run(ctx) })
	g.Go(func() error { return d.meter.Run(ctx) })
	g.Go(func() error { return d.runner.Puller.CleanImages(ctx) })
	g.Go(func() error { return d.runner.Kept.Run(ctx) })
	g.Go(func() error { d.resumePaused(ctx); return nil })
	g.Go(func() error {
		return machine.Watch(ctx, d.machineChanged, d.log, machine.ResolvConf, machine.EnginePID)
	})
	for _, l := range append(listeners, hosts...) {
		g.Go(func() error { return d.api.Serve(ctx, l) })
	}
	g.Go(func() error { return d.serveStorage(ctx, certificates) })
	if cfg.MetricsAddr != "" {
		g.Go(func() error { return d.observer.Serve(ctx, cfg.MetricsAddr) })
	}
	if err := sockets.Ready(ctx); err != nil { // before Resume, which needs the engine, since the engine starts after meshd
		d.log.Warn("cannot notify systemd that meshd is ready", "error", err)
	}
	failure := d.Resume()
	d.viewers.Resume(ctx)
	g.Go(func() error { return d.Membership.Run(ctx, failure) })
	for _, f := range arrival.Default(cfg.PublishOn, d.data.Interfaces()) {
		d.log.Warn("address for published ports not found yet", "reason", f.Says)
	}
	d.log.Info("meshd started", "version", cfg.Version, "socket", cfg.Socket)
	if err := g.Wait(); !errors.Is(err, context.Canceled) { // canceled by a regular shutdown
		return err
	}
	return nil
}

// newDaemon opens all parts. Their listeners accept connections, which are served once Run starts the parts.
func newDaemon(ctx context.Context, cfg Config) (*Daemon, error) {
	if err := cfg.check(); err != nil {
		return nil, err
	}
	helpers, err := credentials.New(cfg.CredentialHelpers)
	if err != nil {
		return nil, err
	}
	d := &Daemon{log: cfg.Logger, credentials: helpers, recorder: recorder.New("/proc", cfg.Logger)}
	d.record = connections.Open(cfg.recordFile(), cfg.Logger)
	d.waker = wake.NewWaker(d.sendWake, cfg.Logger)
	d.held = wake.NewHolder(d.waker.Wake, cfg.Logger)
	path, err := d.openDataplane(cfg)
	if err != nil {
		return nil, err
	}
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	canHold := d.edge.OnHold(d.held.Hold)
	engine, err := runner.New(runner.Config{Socket: cfg.Engine, API: cfg.Socket, TaskDir: cfg.taskFilesDir(), MemoryDir: cfg.tasksDir(),
		ImageDir: cfg.imagesDir(), LogDir: cfg.logsDir(), Cluster: clusterLink{d}, CanEnforce: d.policy.Supported, CanHold: canHold,
		ViewerAPI:       func(stack string) (string, error) { return d.viewers.Open(ctx, stack) },
		OnRunning:       d.recorder.Track,
		Holder:          []string{program, HoldCommand},
		AllowPrivileged: cfg.AllowPrivileged, HelpedRegistries: helpers.Registries(),
		Networks: machine.Networks, PreferOffline: cfg.PreferOffline, BesideSwarm: cfg.BesideSwarm, Version: cfg.Version, Logger: cfg.Logger})
	if err != nil {
		return nil, fmt.Errorf("open the engine's client: %w", err)
	}
	d.firewall = firewall.New(firewall.Config{File: cfg.nodesFile(), Open: d.overlay.SetNodePorts, Logger: cfg.Logger})
	d.images = images.NewServer(engine.Puller.Images(), clusterLink{d}.permit)
	d.runner = engine
	d.disk = disk.New(disk.Config{Engine: engine.Store, Journal: cfg.volumesFile(), Peers: clusterLink{d}, Protect: d.protectVolumes, Logger: cfg.Logger})
	engine.Projects.Deployed, engine.Projects.WasEmpty = d.isDeployed, d.disk.WasEmpty
	calls, peers := http.NewServeMux(), http.NewServeMux()
	peers.Handle("/", d.images)
	peers.HandleFunc("GET "+disk.PeerPath, d.disk.ServePeer)
	peers.Handle(archive.StreamsPath, &d.archives)
	d.Membership = membership.New(ctx, membership.Config{
		Config: node.Config{
			Dir: node.Dir(cfg.StateDir), Engine: engine, Dataplane: d.data, Firewall: d.firewall, Keys: d.overlay.Keys, Direct: path.Direct,
			Credentials: d.credentials, PolicyError: d.policy.Err, ProxyBehind: d.data.ProxyBehind, Monitor: d.monitor(cfg),
			HardwareID: machine.HardwareID(),
			Floating: floating.Machine{
				File: cfg.floatingFile(), MovesFile: cfg.movesFile(), Hooks: hook.Dir(cmp.Or(cfg.HookDir, DefaultHookDir)), Dataplane: d.data, Balancer: d.edge,
				Follows: func(port uint16) bool { return port == d.data.View().VPN.Port },
			},
			Guard: guard.New(cfg.fenceDir()), Handler: calls, Peers: peers, Volumes: d.disk, Ports: cfg.ports(), Version: cfg.Version, Logger: cfg.Logger,
		},
		EngineSocket: cfg.Engine, BesideSwarm: cfg.BesideSwarm, Encrypt: cfg.Encrypt, MeshSubnet: cfg.MeshSubnet, Erase: d.record.Erase,
		ForgetProjects: engine.Projects.Forget,
	})
	d.links = d.newLinkWatcher()
	d.Examiner = selftest.New(ctx, selftest.Config{
		Links: d.links, ProofFile: cfg.proofFile(), Version: cfg.Version,
		Node: d.Node, Dataplane: d.data, Overlay: d.overlay, Runner: engine, Datapath: path, Balancer: d.edge.Why, Gateway: d.gateway.Failure,
		StateDir: cfg.StateDir, Engine: cfg.Engine, Ports: cfg.ports(), BesideSwarm: cfg.BesideSwarm, PublishOn: cfg.PublishOn, Logger: cfg.Logger,
	})
	d.answers = responses.New(responses.Config{
		Take: d.edge.TakeResponses, Networks: func() []protocol.Network { return d.data.View().Networks }, Logger: cfg.Logger,
	})
	d.observer, err = observe.New(observe.Config{
		Sources: observe.Sources{
			Overlay: d.overlay, DataPath: path.String(), Keeper: d.balancer, Balancer: d.edge, Resolver: d.resolver,
			View: d.data.Snapshot, Member: d.Observe, Sockets: observe.Sockets, Overlap: d.data.Overlap,
			Maps: func() ([]observe.MapFill, error) { return dataplane.MapFills(d.overlay, d.edge) }, Proxy: d.proxy.Metrics,
			Tables:     func() (map[string]conntable.Status, error) { return dataplane.ConnectionTables(d.edge, d.policy) },
			Limits:     d.readLimits,
			UserChains: func() (report.UserChains, error) { return d.data.UserChains(path) },
			Peers:      d.links.Peers,
			EngineDirs: engine.EngineDirs,
			Inside:     d.data.Inside,
			Redirects:  d.calls.Redirects,
			Usage:      d.recorder.Counters,
			Samples:    d.proxy.Requests,
			Responses:  d.answers,
			Enforcer:   d.policy, Lookups: d.resolver.Lookups, Record: d.record,
		},
		Version: cfg.Version, Logger: cfg.Logger,
	})
	if err != nil {
		return nil, err
	}
	if d.api, err = d.newAPI(cfg, engine); err != nil {
		return nil, err
	}
	d.users = &users.Port{Serve: d.api.Serve, Open: d.firewall.SetPublic, Log: cfg.Logger}
	d.viewers = &sockets.Viewers{Dir: cfg.viewersDir(), Serve: d.api.ServeViewers, Logger: cfg.Logger}
	d.meter = meter.New(meter.Config{
		Uses: d.edge.AllUses, Contacts: d.edge.Contacts,
		Dataplane: d.data, Namespace: d.overlay.Namespace, Proxies: d.proxy.Use, CPU: d.recorder.CPU,
		Held: d.held.Held, Fit: engine.FitToSleep, File: cfg.meterFile(), Logger: cfg.Logger,
	})
	d.registerHandlers(calls, engine)
	d.registerSnapshots(cfg)
	return d, nil
}

// openDataplane opens the data plane with the state of an earlier daemon. The resolver comes first, since containers query it all the
// time. The engine's driver follows as early as possible, since an engine that starts its containers waits for it.
func (d *Daemon) openDataplane(cfg Config) (path dataplane.Datapath, err error) {
	d.resolver, err = dataplane.OpenResolver(standby.Config{Path: cfg.namesFile(), DriverDir: cfg.driverDir(), Logger: cfg.Logger})
	if err != nil {
		return path, err
	}
	dockerUser, err := cfg.obeysDockerUser()
	if err != nil {
		return path, err
	}
	kernel, err := dataplane.OpenKernel(dataplane.KernelConfig{
		Overlay: overlay.Config{
			Driver: overlay.Driver(cfg.Datapath), KeyFile: cfg.keyFile(), WireGuardPort: cfg.WireGuardPort, RunDir: cfg.RunDir, VXLANPort: cfg.ports().DataPath,
			Direct: cfg.DirectRouting, KeepFirewall: cfg.KeepFirewall, DockerUser: dockerUser, Logger: cfg.Logger,
		},
		Balancer: dataplane.BalancerConfig{
			Balancer: cfg.Balancer, Mode: ebpf.Mode(cfg.LoadBalancer), Connections: uint32(cfg.MaxConnections),
			RunDir: cfg.RunDir, Logger: cfg.Logger,
		},
		Policy:         dataplane.PolicyConfig{StateDir: cfg.StateDir, Lookups: d.resolver.Lookups, Record: d.record.Record},
		BypassFirewall: cfg.BypassFirewall, HadEBPF: cfg.hadEBPFFile(),
	})
	if err != nil {
		return path, err
	}
	d.overlay, d.edge, d.policy, path = kernel.Overlay, kernel.Balancer, kernel.Policy, kernel.Path
	d.limits = kernel.Limits
	if err := d.resolver.AnswerInKernel(d.overlay, path); err != nil {
		d.log.Warn("the kernel answers no DNS queries, the resolver answers all", "error", err)
	}
	web := d.openWeb(cfg)
	d.driver, err = attach.New(attach.Config{
		Socket: cfg.pluginSocket(), Dir: cfg.driverDir(), Overlay: d.policy, RequireTask: true,
		Confiner: d.resolver.Lookups, Router: d.overlay, Watcher: d.calls, Logger: cfg.Logger,
	})
	if err != nil {
		return path, fmt.Errorf("open the engine's network driver: %w", err)
	}
	d.resolver.Lookups.OnLookup(d.record.Lookup)
	d.resolver.SetNext(d.driver.DialEngineResolver)
	d.resolver.SetInside(d.driver.DialFrom)
	d.resolver.Lookups.OnConfine(d.driver.Reconfine)
	d.balancer = ipvs.NewReconciler(d.edge, ipvs.ReconcilerConfig{Look: d.edge.CheckInterval(), Logger: cfg.Logger})
	d.gateway = &vpn.Gateway{Overlay: d.overlay, Open: func(port uint16) { d.firewall.SetVPN(port) }, Logger: cfg.Logger}
	d.data = dataplane.New(dataplane.Config{
		Gateway: d.gateway,
		Overlay: d.overlay, Policy: d.policy, Balancer: d.balancer, Hold: d.held.Set, Resolver: d.resolver,
		Lookups:   d.resolver.Lookups,
		Web:       web,
		Resetter:  &reset.Resetter{Namespace: d.overlay.Namespace, Flows: d.edge.FlowsFunc, Logger: cfg.Logger},
		PublishOn: cfg.PublishOn, BesideSwarm: cfg.BesideSwarm, Logger: cfg.Logger,
	})
	return path, nil
}

func (d *Daemon) newAPI(cfg Config, engine *runner.Runtime) (*api.Server, error) {
	audit, err := cfg.openAudit()
	if err != nil {
		return nil, err
	}
	var trusts func([]*x509.Certificate) error
	if cfg.TLS != nil {
		trusts = cfg.TLS.Trusts
	}
	return api.New(api.Config{
		Audit: audit, Trusts: trusts, StartHolder: d.holderStarter(), View: d.data.View, Images: engine.Puller.Images(),
		Credentials: d.credentials, Archives: &d.archives, Custodian: custodian{d.Membership, engine}, Projects: engine.Projects,
		Node: d, Engine: cfg.Engine, Version: cfg.Version, Logger: cfg.Logger, HostRoutes: machine.Routes, UnmountedData: engine.UnmountedData,
		MeshSubnet: func(pools []netip.Prefix) (netip.Prefix, error) {
			return machine.FreeMeshSubnet(cfg.MeshSubnet, pools)
		},
		Observer: d.observer, Examiner: d, TryContainer: d.TryContainer, CheckLinks: d.links.Check,
		HTTPStatus: d.proxy.Status, GossipPort: cfg.ports().Gossip, WireGuardPort: cfg.ports().WireGuard,
		GivenPorts: cfg.ports().Given, AnyOrigin: cfg.InsecureTCP, AllowNodes: d.firewall.Allow, HTTPCommand: d.proxy.Command, Record: d.record,
		Reconnect: d.Reconnect, WhySilent: d.WhySilent, PreferOffline: cfg.PreferOffline,
		HasDockerSocket: func() bool { return machine.HasDockerSocket(cfg.Engine) },
	}), nil
}

// registerHandlers registers the handlers for requests of managers.
func (d *Daemon) registerHandlers(calls *http.ServeMux, engine *runner.Runtime) {
	logs.Register(calls, engine)
	logs.RegisterSearch(calls, engine.Kept.Search)
	selftest.Register(calls, d.Examiner)
	projects.Register(calls, engine.Projects)
	forwarding.Register(calls, engine.Dial)
	survey.Register(calls, d.record, d.policy.Flush)
	calls.HandleFunc("GET "+protocol.PathAddresses, d.serveAddresses)
	devices.Register(calls, d.gateway.Handshakes)
	calls.Handle("GET "+users.NodePath, d.users)
	calls.HandleFunc("GET "+recent.Path, d.proxy.ServeRecent)
	calls.Handle(disk.OrderPath, d.disk)
	calls.Handle(sources.PathKeep, sources.KeepHandler(engine.Puller.KeepImage))
	for path := range strings.FieldsSeq("check flows peers trace doctor try activity volumes containers unmounted bundle") {
		calls.Handle("GET "+report.NetPath+path, d.api)
	}
	calls.Handle("POST "+demand.NodePath, rpc.Handler(d.meter.Report))
	calls.Handle("GET "+usage.NodePath, d.recorder)
	calls.Handle("GET "+usage.NodeRequestsPath, rpc.RawHandler(d.serveRequests))
	calls.HandleFunc("GET "+portcheck.NodePath, portcheck.ServeNode)
	calls.Handle(nodes.EnginePath+"/", d.api.TaskEngine())
}

// serveRequests tells a manager of the requests that the proxy and the load balancer have seen.
func (d *Daemon) serveRequests(r *http.Request) (any, error) {
	samples, err := d.proxy.Requests(r.Context())
	return append(samples, d.answers.Samples()...), err
}

// serveAddresses tells a manager which floating addresses this node holds now.
func (d *Daemon) serveAddresses(w http.ResponseWriter, _ *http.Request) {
	n := d.Node()
	if n == nil {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	report, _ := n.Agent.Addresses()
	rpc.Reply(w, report)
}

// monitor returns node.Config.Monitor.
func (d *Daemon) monitor(cfg Config) func(context.Context, *node.Node) {
	return func(ctx context.Context, n *node.Node) {
		var others sync.WaitGroup
		defer others.Wait()
		others.Go(func() { selftest.Prove(ctx, d.Examiner, n) })
		others.Go(func() { d.links.Run(ctx) })
		if n.Manager != nil {
			others.Go(func() { survey.Copy(ctx, d.record, n.Manager) })
			defer d.users.Attach(n.Manager, n.Record().NodeID)()
		}
		conditions.Run(ctx, conditions.Sources{
			Dirs: func() []string { return append(d.runner.EngineDirs(), cfg.StateDir) }, Statfs: unix.Statfs, API: d.users.Look,
			Ping: d.runner.Engine.Ping, Vitals: d.proxy.Vitals, Maps: d.observer.Maps, Tables: d.observer.Tables,
			Dataplane: d.data, Certificate: n.Keeper, Manager: n.Manager != nil,
			Machine: n.Conditions, Peers: n.Liveness.Peers(), Links: d.links,
			Intruders: n.Agent.Intruders, ReplacedDirectories: n.Agent.ReplacedDirectories,
			Largest: d.runner.Largest,
			View:    d.data.View, Traffic: d.edge.Traffic, Lookups: d.resolver.Forwarded,
			Responses: d.answers.Attempts, Shortages: d.recorder.Shortages, Limits: d.readLimits,
			Checkup: func() []report.Finding { return selftest.Checkup(d.Examiner, n) },
			Stamp:   func() string { return selftest.Stamp(d.Examiner) },
		}, n.Agent, n.Client, d.log)
	}
}

// readLimits returns the limits of all parts that have taken effect. The HTTP proxy reports its own.
func (d *Daemon) readLimits() []overlimit.Status {
	return slices.Concat(d.limits.Read(), d.resolver.Limits.Read(), d.held.Limits.Read())
}

// machineChanged is called when the machine's addresses or resolvers may have changed.
func (d *Daemon) machineChanged() {
	d.data.Refresh()
	d.AddressesChanged()
}

// close stops the node and closes the data plane. The kernel keeps its state.
func (d *Daemon) close(stopDriver func()) {
	d.held.Close()
	d.waker.Close()
	d.Close()
	stopDriver()
	d.runner.Kept.Close() // after the agent, which removes containers
	d.users.Wait()
	d.viewers.Wait()
	d.images.Close()
	if err := errors.Join(d.balancer.Close(), d.policy.Close(), d.overlay.Close(), d.resolver.Close(), d.record.Save()); err != nil {
		d.log.Warn("closing the data plane", "error", err)
	}
}
