package meshd

import (
	"context"
	"slices"

	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/ipvs/ebpf"
	"github.com/meshd/meshd/meshd/dataplane"
	"github.com/meshd/meshd/meshd/doctor/arrival"
	"github.com/meshd/meshd/meshd/features/scaling"
	"github.com/meshd/meshd/meshd/features/scaling/wake"
	"github.com/meshd/meshd/meshd/features/web"
	"github.com/meshd/meshd/meshd/host/firewall"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/meshd/observe"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/vpn"
)

type dataPlaneConfig struct {
	Config
	cluster *node.Current
	in      *entrances
	kernel  *kernel
}

// dataPlane carries the packets of containers, and resolves their names.
type dataPlane struct {
	*kernel

	cfg dataPlaneConfig
	// state turns the cluster's state into that of the other members.
	state      *dataplane.Dataplane
	stopDriver func()
	proxy      *web.Proxy
	gateway    *vpn.Gateway
	firewall   *firewall.Firewall
	// parker keeps new connections to sleeping services waiting, if canHold, and waker asks the leader to start their tasks.
	parker  *wake.Parker
	waker   *wake.Waker
	canHold bool
}

func (p *dataPlane) open(_ context.Context, cfg dataPlaneConfig) error {
	p.cfg, p.kernel = cfg, cfg.kernel
	p.waker = wake.NewWaker(scaling.AskLeader(cfg.cluster), cfg.Logger)
	p.proxy = web.Open(web.Config{
		Program: cfg.HTTPProxy, AccessLog: cfg.HTTPAccessLog, RunDir: cfg.RunDir, Storage: cfg.in.storage, Cluster: cfg.cluster,
		Namespace: p.driver.Namespace, Wake: p.waker.Wake, Version: cfg.Version, Logger: cfg.Logger,
	})
	p.parker = wake.NewParker(p.waker.Wake, cfg.Logger)
	p.canHold = p.Balancer.OnHold(p.parker.Hold)
	p.firewall = firewall.New(firewall.Config{File: cfg.nodesFile(), Open: p.Overlay.SetNodePorts, Logger: cfg.Logger})
	p.gateway = &vpn.Gateway{Overlay: p.Overlay, Open: p.firewall.SetVPN, Logger: cfg.Logger}
	var gates func() ([]overlay.Gate, error)
	if !cfg.BypassFirewall {
		gates = overlay.Gates
	}
	p.state = dataplane.New(dataplane.Config{
		Overlay: p.Overlay, Policy: p.Policy, Balancer: p.reconciler, Hold: p.parker.Set, Gateway: p.gateway,
		Resolver: p.resolver, Lookups: p.resolver.Lookups, Web: p.proxy.Routes,
		Resetter:  &dataplane.Resetter{Namespace: p.Overlay.Namespace, Flows: p.Balancer.FlowsFunc, Logger: cfg.Logger},
		PublishOn: cfg.PublishOn, BesideSwarm: cfg.BesideSwarm, Logger: cfg.Logger,
		Gates: gates, Admits: p.Path.Admit, RecordMetadata: p.connections.Metadata, WireGuard: p.Overlay,
	})
	return nil
}

// flushRecord adds the refusals that are still in the kernel to the record of connections.
func (p *dataPlane) flushRecord() {
	p.Policy.Flush()
	p.state.FlushMetadata()
}

func (p *dataPlane) start(ctx context.Context, l *loops) {
	p.stopDriver = l.outlast(ctx, func(ctx context.Context) error { return p.driver.Run(ctx, p.proxy.Redirector) })
	l.onStop(p.waker.Close)
	l.onStop(p.parker.Close)
	l.Go(func() error { return p.state.Run(ctx) })
	l.Go(func() error { return p.firewall.Run(ctx) })
}

// close leaves the HTTP proxy running, so that it serves until the next daemon takes it over.
func (p *dataPlane) close() {
	if p.stopDriver != nil {
		p.stopDriver()
	}
}

// warnOfMissingAddresses logs which addresses of Config.PublishOn the machine lacks.
func (p *dataPlane) warnOfMissingAddresses() {
	for _, f := range arrival.Default(p.cfg.PublishOn, p.state.Interfaces()) {
		p.cfg.Logger.Warn("address for published ports not found yet", "reason", f.Says)
	}
}

// Limits returns the limits that have taken effect. The HTTP proxy reports its own.
func (p *dataPlane) Limits() []overlimit.Status {
	return slices.Concat(p.Kernel.Limits(), p.resolver.Limits.Read(), p.parker.Limits.Read())
}

// DataPath implements observe.Kernel.
func (p *dataPlane) DataPath() string { return p.Path.String() }

// UserChains implements observe.Kernel.
func (p *dataPlane) UserChains() (report.UserChains, error) { return p.state.UserChains(p.Path) }

// Sockets implements observe.Kernel.
func (*dataPlane) Sockets() ([]observe.Socket, error) { return observe.Sockets() }

// Traffic implements conditions.Kernel.
func (p *dataPlane) Traffic() ([]*ebpf.Traffic, error) { return p.Balancer.Traffic() }

// Forwarded implements conditions.Kernel.
func (p *dataPlane) Forwarded() (total, failed int64) { return p.resolver.Forwarded() }
