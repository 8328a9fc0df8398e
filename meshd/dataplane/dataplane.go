// Package dataplane applies the cluster's state to this node's overlay networks, load balancer, network policy and DNS resolver.
//
// Managers send each node a view, which is the part of the state that the node needs. These types work together:
//
//   - [Dataplane] compiles each new view with meshd/plan, applies the result, and retries after errors. It acknowledges the revisions that
//     the kernel holds.
//   - [Kernel] and [Resolver] are the components that it configures. [OpenKernel] chooses the implementations that this machine's kernel
//     supports, and [OpenResolver] starts the resolver.
//   - [Liveness] detects unreachable nodes, and has them removed from DNS and load balancing.
//   - [Containers] tells the connection tracking tables which sockets the containers of this node have.
//   - [Resetter] closes the connections to a former primary, and those of removed devices.
//
// A restarted daemon does not touch the kernel until a manager has sent a view, because an empty state would disconnect all running
// containers. It restores only network policy and floating IPs from its own files, since containers restart and floating IPs move without a
// manager.
package dataplane

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/dns"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/meshd/observe"
	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/overlay/policy/lookups"
	"github.com/meshd/meshd/overlay/vpn"
)

// Config configures a Dataplane.
type Config struct {
	// Overlay sets up the networks of containers.
	Overlay interface {
		Set(overlay.State) error
		TunnelLimit() int
	}
	// WireGuard is the same overlay. It is optional.
	WireGuard WireGuard
	// Policy enforces network policy; see enforce.Enforcer.
	Policy interface {
		Set(policy.State) error
		Settle() error
		Active() bool
	}
	// Balancer distributes connections to virtual IPs and published ports to tasks.
	Balancer interface{ Set(ipvs.State) error }
	// Hold learns where connections wait for a task. It is optional.
	Hold func([]plan.Hold, policy.State)
	// Gateway is where devices enter. It is optional.
	Gateway interface{ Set(vpn.State) error }
	// Resetter ends the connections to former primaries. It is optional.
	Resetter *Resetter
	// Resolver answers queries for the names of services and tasks.
	Resolver interface{ Set(dns.State) }
	// Lookups remembers the addresses that tasks got for outside names. It is optional.
	Lookups *lookups.Table
	// Web is the node's HTTP proxy. It is optional.
	Web *Web
	// PublishOn is passed to plan.Input.
	PublishOn string
	// BesideSwarm lets tasks publish ports that the engine has for a Docker swarm.
	BesideSwarm bool
	// Gates reads the host's firewall. It is nil if published ports bypass that.
	Gates func() ([]overlay.Gate, error)
	// Admits says that the kernel asks the firewall about published ports. Otherwise the plan obeys the gates.
	Admits bool
	// RecordMetadata gets the connections to metadata services that the node has refused. It is optional.
	RecordMetadata func(from policy.Peer, to netip.AddrPort)
	Logger         *slog.Logger
}

// Dataplane applies the newest view to the parts. It skips older views that it has not applied yet.
//
//	GOROUTINE  OWNS                         ENDS WITH
//	Run        calls to the parts, retries  its ctx
type Dataplane struct {
	cfg Config
	log *slog.Logger
	// machineConfig returns the machine's current addresses and resolvers.
	machineConfig func() (interfaces []plan.Interface, upstreams []netip.AddrPort, upstreamOptions dns.UpstreamOptions)
	// machine is the last result of machineConfig. Only Run uses it.
	machine        *machineState
	machineChanged atomic.Bool
	ports          hostPorts
	routes         hostRoutes
	wake           chan struct{}
	// compiler and portChecked are used by Run only. portChecked says that no other program had the ports of WireGuard.
	compiler    plan.Compiler
	portChecked bool

	mu   sync.Mutex
	self Identity
	// blank is set when the node has left, so that the kernel's configuration must be removed. Before the first view it is not set, and the
	// configuration does not change.
	blank   bool
	view    agent.View
	dead    map[string]bool   // unreachable nodes
	doubted map[string]bool   // see plan.Input
	held    map[string]uint64 // network ID -> revision that the kernel holds
	changed chan struct{}     // closed and replaced whenever held changes
	// behind holds, by network ID, the time since when the kernel has held an older revision than the view.
	behind map[string]time.Time
	// failure is the error of the last attempt to apply a view, or nil.
	failure   error
	floating  floatingState
	aliases   map[string]netip.Addr // see plan.Output
	gates     []overlay.Gate        // see plan.Input
	trialPort uint16                // likewise
	// guarded are the containers that the kernel keeps from metadata services.
	guarded []protocol.Assignment
}

// New returns a Dataplane. It changes nothing before Run.
func New(cfg Config) *Dataplane {
	return &Dataplane{
		cfg: cfg, log: cfg.Logger,
		machineConfig: machineConfig,
		ports:         hostPorts{sockets: observe.Sockets, besideSwarm: cfg.BesideSwarm, log: cfg.Logger},
		routes:        hostRoutes{routes: machine.Routes, log: cfg.Logger},
		wake:          make(chan struct{}, 1),
		held:          map[string]uint64{},
		changed:       make(chan struct{}),
	}
}

// Identity identifies this node in the data plane.
type Identity struct {
	NodeID string
	// Addr and Port are the address that peers send overlay traffic to.
	Addr       netip.Addr
	Port       uint16
	GossipPort uint16
	// WireGuardPort is the first of WireGuard's two ports. The node takes others if these are in use, unless FixedWireGuardPort is set.
	WireGuardPort      uint16
	FixedWireGuardPort bool
}

// Join sets the identity of this node. The kernel's configuration does not change until the first view.
func (d *Dataplane) Join(self Identity) { d.reset(self, false) }

// Leave removes everything of the cluster from the kernel.
func (d *Dataplane) Leave() { d.reset(Identity{}, true) }

func (d *Dataplane) reset(self Identity, blank bool) {
	d.mu.Lock()
	d.self, d.blank, d.view, d.dead, d.doubted = self, blank, agent.View{}, nil, nil
	d.held, d.behind = map[string]uint64{}, nil
	d.mu.Unlock()
	d.Refresh()
}

// Update implements agent.Dataplane.
func (d *Dataplane) Update(v agent.View) {
	d.mu.Lock()
	d.view = v
	d.updateBehind(time.Now())
	d.mu.Unlock()
	d.applySoon()
}

// Refresh has Run apply the newest view again, for example because the machine's addresses have changed.
func (d *Dataplane) Refresh() {
	d.machineChanged.Store(true)
	d.applySoon()
}

func (d *Dataplane) applySoon() { tick.Wake(d.wake) }

// Mask removes unreachable nodes from names and load balancers, and restores the others. The caller must not modify the maps afterwards.
func (d *Dataplane) Mask(dead, doubted map[string]bool) {
	d.mu.Lock()
	d.dead, d.doubted = dead, doubted
	d.mu.Unlock()
	d.applySoon()
}

// Masked returns the nodes that Mask removed, and those behind NAT to which there is no path.
func (d *Dataplane) Masked() map[string]bool {
	unreached, _ := d.unreached()
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(unreached) == 0 {
		return d.dead
	}
	all := maps.Clone(unreached)
	maps.Copy(all, d.dead)
	return all
}

// doubts returns the doubted nodes if the cluster has floating addresses, which promise that the last node still serves.
func (d *Dataplane) doubts(view agent.View) map[string]bool {
	if len(view.Settings.Floating) == 0 {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.doubted
}

// Ready implements agent.Dataplane. If ctx expires after a view could not be applied, it returns that error.
func (d *Dataplane) Ready(ctx context.Context, network string, revision uint64) error {
	for {
		d.mu.Lock()
		held, ok := d.held[network]
		changed := d.changed
		d.mu.Unlock()
		if ok && held >= revision {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			d.mu.Lock()
			failure := d.failure
			d.mu.Unlock()
			if failure != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
				return failure
			}
			return fmt.Errorf("network %s is not yet in this node's data plane: %w", network, ctx.Err())
		}
	}
}

// AppliedRevisions implements agent.Dataplane.
func (d *Dataplane) AppliedRevisions() (map[string]uint64, <-chan struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	held := make(map[string]uint64, len(d.held))
	maps.Copy(held, d.held)
	return held, d.changed
}

// Free implements agent.Dataplane.
func (d *Dataplane) Free(ports []swarm.PortConfig) error { return d.ports.free(ports) }

// Overlap implements agent.Dataplane.
func (d *Dataplane) Overlap(n protocol.Network) error { return d.routes.overlap(n) }

// WarnOfRoutes logs which routes of the machine keep tasks of these networks from this node.
func (d *Dataplane) WarnOfRoutes(networks []protocol.Network) { d.routes.warn(networks) }

// Run applies views until ctx ends.
func (d *Dataplane) Run(ctx context.Context) error {
	retry, outrun := tick.Backoff{Min: 100 * time.Millisecond, Max: 5 * time.Second}, 0
	timer := time.NewTimer(checkPeriod)
	defer timer.Stop()
	if d.cfg.Resetter != nil {
		defer d.cfg.Resetter.Wait()
	}
	_, reachChanged := d.unreached()
	var webChanged <-chan struct{}
	if d.cfg.Web != nil {
		webChanged = d.cfg.Web.Changed
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-d.wake:
		case <-reachChanged:
		case <-webChanged:
			d.machineChanged.Store(true)
		case <-timer.C:
			d.machineChanged.Store(true)
		}
		next := untilDevicesCheck(d.View().VPN)
		err := d.apply(ctx)
		d.mu.Lock()
		d.failure = err
		if len(d.gates) > 0 {
			next = min(next, gatesPeriod)
		}
		d.mu.Unlock()
		if err != nil {
			next = retry.Next()
			d.log.Error("data plane does not hold the newest state yet", "error", err, "retry", next)
		} else {
			retry.Reset()
		}
		timer.Reset(next)
		outrun++
		if len(d.wake) == 0 {
			outrun = 0
		} else if outrun >= burstRounds {
			tick.Sleep(ctx, burstPause(d.View()))
		}
	}
}

// A round takes time for each service, changed or not. So while a deploy sends changes faster than rounds end, they are collected.
const burstRounds, pausePerService, maxBurstPause = 3, 100 * time.Microsecond, 250 * time.Millisecond

func burstPause(view agent.View) (pause time.Duration) {
	for _, n := range view.Networks {
		pause += time.Duration(len(n.Services)) * pausePerService
	}
	return min(pause, maxBurstPause)
}

// apply compiles the newest view and applies it: first policy, then routes, then the load balancer that uses them, then the HTTP proxy and names. After an error in one
// part it still updates the others, so that they stop using tasks that have ended.
func (d *Dataplane) apply(ctx context.Context) error {
	d.mu.Lock()
	self, blank, view := d.self, d.blank, d.view
	d.mu.Unlock()
	if len(view.Nodes) == 0 && !blank {
		return d.cfg.Web.resume() // no manager has sent a view yet, so the state of an earlier daemon stays
	}
	d.readGates()
	in := d.input(self, view, d.lastMachine())
	out := d.compiler.Compile(in)
	d.guardMetadata(view)
	var errs []error
	if d.cfg.Lookups != nil {
		errs = append(errs, d.cfg.Lookups.SetTasks(out.Lookups))
	}
	if w := d.cfg.Web; w != nil && w.Prepare != nil {
		w.Prepare(out.Callers)
	}
	if d.cfg.Resetter != nil { // first, so that the resets still find their way
		d.cfg.Resetter.FollowDevices(in.VPN.Devices, out.IPVS.Clients)
	}
	_ = d.cfg.Policy.Set(out.Policy) // Settle returns the same error
	out.Overlay.WireGuardPort = d.wireGuardPort(self, out.IPVS)
	if err := d.cfg.Overlay.Set(out.Overlay); err != nil {
		d.portChecked = false
		errs = append(errs, fmt.Errorf("overlay: %w", explainPorts(out.Overlay, err)))
	}
	out.IPVS.TunnelLimit = d.cfg.Overlay.TunnelLimit()
	if err := d.cfg.Balancer.Set(out.IPVS); err != nil {
		errs = append(errs, fmt.Errorf("load balancer: %w", err))
	}
	if d.cfg.Resetter != nil {
		d.cfg.Resetter.Follow(ctx, out.Primaries, out.IPVS.Clients)
	}
	if d.cfg.Hold != nil {
		d.cfg.Hold(out.Holds, out.Policy)
	}
	if err := d.cfg.Web.set(out); err != nil {
		errs = append(errs, err)
	}
	errs = append(errs, d.setGateway(ctx, out))
	d.cfg.Resolver.Set(out.DNS)
	if err := d.cfg.Policy.Settle(); err != nil { // last, since it waits for the disk
		errs = append(errs, fmt.Errorf("network policy: %v", err)) //nolint:errorlint // it must not count as the error of a single network
	}
	err := errors.Join(errs...)
	failed, confined := failedNetworks(err)
	d.setServed(out, confined && !failed[out.IPVS.MeshVNI])
	if !confined {
		return err
	}
	d.hold(self, view, failed)
	d.ports.check(out.IPVS, time.Now())
	d.routes.check(view.Networks, time.Now())
	return err
}

// failedNetworks returns the VNIs of the networks that an error of the parts is about. confined reports whether it is about nothing else.
func failedNetworks(err error) (vnis map[uint32]bool, confined bool) {
	vnis = map[uint32]bool{}
	switch err := err.(type) { //nolint:errorlint // it visits every branch of the tree
	case nil:
		return vnis, true
	case *overlay.NetworkError:
		vnis[err.VNI] = true
		return vnis, true
	case *ipvs.NetworkError:
		vnis[err.VNI] = true
		return vnis, true
	case interface{ Unwrap() error }:
		return failedNetworks(err.Unwrap())
	case interface{ Unwrap() []error }:
		for _, one := range err.Unwrap() {
			some, ok := failedNetworks(one)
			if !ok {
				return nil, false
			}
			maps.Copy(vnis, some)
		}
		return vnis, true
	}
	return nil, false
}

// input returns everything that the desired state depends on.
func (d *Dataplane) input(self Identity, view agent.View, m *machineState) plan.Input {
	floating := d.currentFloating()
	proxy := cmp.Or(d.cfg.Web, &Web{})
	d.mu.Lock()
	aliases, gates, trialPort := d.aliases, d.gates, d.trialPort
	d.mu.Unlock()
	return plan.Input{
		Self: self.NodeID, SelfAddr: self.Addr, DataPathPort: self.Port, GossipPort: self.GossipPort, Encryption: view.Encryption,
		Nodes: view.Nodes, Dead: d.Masked(), Doubted: d.doubts(view), Networks: view.Networks, Tasks: view.Tasks, Exposed: view.Exposed, Forwards: d.cfg.Web.known(),
		Interfaces: m.interfaces, PublishOn: d.cfg.PublishOn, Upstreams: m.upstreams, UpstreamOptions: m.upstreamOptions,
		Enforcing: d.cfg.Policy.Active(), Floating: floating.interfaces, Holders: floating.holders, HTTP: proxy.HTTP, HTTPS: proxy.HTTPS,
		VPN: unexpired(view.VPN), Aliases: aliases, Settings: view.Settings, Gates: gates, TrialPort: trialPort,
	}
}

// hold records the revisions of a view as held by the kernel. Networks that failed keep their previous revision.
func (d *Dataplane) hold(self Identity, view agent.View, failed map[uint32]bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.self != self {
		return // the node left or joined another cluster in the meantime
	}
	held := make(map[string]uint64, len(view.Networks))
	for _, n := range view.Networks {
		if !failed[n.VNI] {
			held[n.ID] = n.Revision
		} else if was, ok := d.held[n.ID]; ok {
			held[n.ID] = was
		}
	}
	d.held = held
	d.updateBehind(time.Now())
	close(d.changed)
	d.changed = make(chan struct{})
}
