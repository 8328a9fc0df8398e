package meshd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/ebpf"
	"github.com/meshd/meshd/meshd/dataplane"
	"github.com/meshd/meshd/meshd/dataplane/reset"
	"github.com/meshd/meshd/meshd/dataplane/standby"
	"github.com/meshd/meshd/meshd/dataplane/wake"
	"github.com/meshd/meshd/meshd/doctor/arrival"
	"github.com/meshd/meshd/meshd/host/firewall"
	"github.com/meshd/meshd/meshd/observe/connections"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/attach"
	"github.com/meshd/meshd/overlay/vpn"
)

type dataPlaneConfig struct {
	Config
	web     *webProxy
	cluster clusterLink
}

// dataPlane carries the packets of containers, and resolves their names.
type dataPlane struct {
	dataplane.Kernel

	cfg dataPlaneConfig
	// state turns the cluster's state into that of the other members.
	state       *dataplane.Dataplane
	resolver    *dataplane.Resolver
	reconciler  *ipvs.Reconciler // applies the desired state to Kernel.Balancer
	driver      *attach.Driver
	stopDriver  func()
	gateway     *vpn.Gateway
	firewall    *firewall.Firewall
	connections *connections.Recorder
	// holder keeps new connections to sleeping services waiting, if canHold, and waker asks the leader to start their tasks.
	holder  *wake.Holder
	waker   *wake.Waker
	canHold bool
}

// open begins with the resolver, since containers query it all the time. The engine's driver follows as early as possible, since an
// engine that starts its containers waits for it.
func (p *dataPlane) open(_ context.Context, cfg dataPlaneConfig) (err error) {
	p.cfg = cfg
	p.resolver, err = dataplane.OpenResolver(standby.Config{Path: cfg.namesFile(), DriverDir: cfg.driverDir(), Logger: cfg.Logger})
	if err != nil {
		return err
	}
	p.connections = connections.Open(cfg.recordFile(), cfg.Logger)
	if err := p.openKernel(cfg.Config); err != nil {
		return err
	}
	if err := p.openDriver(cfg); err != nil {
		return err
	}
	p.waker = wake.NewWaker(cfg.cluster.wake, cfg.Logger)
	p.holder = wake.NewHolder(p.waker.Wake, cfg.Logger)
	p.canHold = p.Balancer.OnHold(p.holder.Hold)
	p.firewall = firewall.New(firewall.Config{File: cfg.nodesFile(), Open: p.Overlay.SetNodePorts, Logger: cfg.Logger})
	p.gateway = &vpn.Gateway{Overlay: p.Overlay, Open: p.firewall.SetVPN, Logger: cfg.Logger}
	var gates func() ([]overlay.Gate, error)
	if !cfg.BypassFirewall {
		gates = overlay.Gates
	}
	p.state = dataplane.New(dataplane.Config{
		Overlay: p.Overlay, Policy: p.Policy, Balancer: p.reconciler, Hold: p.holder.Set, Gateway: p.gateway,
		Resolver: p.resolver, Lookups: p.resolver.Lookups, Web: cfg.web.routes,
		Resetter:  &reset.Resetter{Namespace: p.Overlay.Namespace, Flows: p.Balancer.FlowsFunc, Logger: cfg.Logger},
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

func (p *dataPlane) openKernel(cfg Config) error {
	if err := cfg.markDockerUser(); err != nil {
		return err
	}
	kernel, err := dataplane.OpenKernel(dataplane.KernelConfig{
		Overlay: overlay.Config{
			Driver: overlay.Driver(cfg.Datapath), KeyFile: cfg.keyFile(),
			WireGuardPort: cfg.WireGuardPort, VXLANPort: cfg.ports().DataPath,
			Direct: cfg.DirectRouting, KeepFirewall: cfg.KeepFirewall, RunDir: cfg.RunDir, Logger: cfg.Logger,
		},
		Balancer: dataplane.BalancerConfig{
			Balancer: cfg.Balancer, Mode: ebpf.Mode(cfg.BalancerMode), Connections: uint32(cfg.MaxConnections),
			RunDir: cfg.RunDir, Logger: cfg.Logger,
		},
		Policy:         dataplane.PolicyConfig{StateDir: cfg.StateDir, Lookups: p.resolver.Lookups, Record: p.connections.Record},
		BypassFirewall: cfg.BypassFirewall, HadEBPF: cfg.hadEBPFFile(),
	})
	if err != nil {
		return err
	}
	p.Kernel = kernel
	p.reconciler = ipvs.NewReconciler(p.Balancer, ipvs.ReconcilerConfig{Look: p.Balancer.CheckInterval(), Logger: cfg.Logger})
	if err := p.resolver.AnswerInKernel(p.Overlay, p.Path); err != nil {
		cfg.Logger.Warn("the kernel answers no DNS queries, the resolver answers all", "error", err)
	}
	return nil
}

// openDriver opens the engine's network driver. The resolver already serves, and learns of the driver only now.
func (p *dataPlane) openDriver(cfg dataPlaneConfig) (err error) {
	p.driver, err = attach.New(attach.Config{
		Socket: cfg.pluginSocket(), Dir: cfg.driverDir(), Overlay: p.Policy, RequireTask: true,
		Confiner: p.resolver.Lookups, Router: p.Overlay, Watcher: cfg.web.redirects, Logger: cfg.Logger,
	})
	if err != nil {
		return fmt.Errorf("open the engine's network driver: %w", err)
	}
	p.stopDriver = func() { p.driver.Close() }
	p.resolver.Lookups.OnLookup(p.connections.Lookup)
	p.resolver.SetNext(p.driver.DialEngineResolver)
	p.resolver.SetInside(p.driver.DialFrom)
	p.resolver.Lookups.OnConfine(p.driver.Reconfine)
	return nil
}

func (p *dataPlane) start(ctx context.Context, l *loops) {
	p.stopDriver = l.outlast(ctx, p.driver.Run)
	l.onStop(p.waker.Close)
	l.onStop(p.holder.Close)
	l.onStop(p.Policy.Start(ctx))
	l.onStop(p.connections.Start(ctx))
	l.Go(func() error { return p.Overlay.Run(ctx) })
	l.Go(func() error { return p.reconciler.Run(ctx) })
	l.Go(func() error { return p.Balancer.Run(ctx) })
	l.Go(func() error { return p.state.Run(ctx) })
	l.Go(func() error { return p.firewall.Run(ctx) })
}

// close leaves the state in the kernel, which goes on carrying packets.
func (p *dataPlane) close() {
	if p.stopDriver != nil {
		p.stopDriver()
	}
	var errs []error
	if p.reconciler != nil {
		errs = append(errs, p.reconciler.Close(), p.Policy.Close(), p.Overlay.Close())
	}
	if p.resolver != nil {
		errs = append(errs, p.resolver.Close(), p.connections.Save())
	}
	if err := errors.Join(errs...); err != nil {
		p.cfg.Logger.Warn("closing the data plane", "error", err)
	}
}

// warnOfMissingAddresses logs which addresses of Config.PublishOn the machine lacks.
func (p *dataPlane) warnOfMissingAddresses() {
	for _, f := range arrival.Default(p.cfg.PublishOn, p.state.Interfaces()) {
		p.cfg.Logger.Warn("address for published ports not found yet", "reason", f.Says)
	}
}

// readLimits returns the limits that have taken effect. The HTTP proxy reports its own.
func (p *dataPlane) readLimits() []overlimit.Status {
	return slices.Concat(p.Limits.Read(), p.resolver.Limits.Read(), p.holder.Limits.Read())
}
