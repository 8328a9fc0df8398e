package meshd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/ebpf"
	"github.com/meshd/meshd/meshd/dataplane"
	"github.com/meshd/meshd/meshd/dataplane/standby"
	"github.com/meshd/meshd/meshd/observe/connections"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/attach"
)

// kernel is the kernel's part of the data plane, with the resolver and the engine's network driver.
type kernel struct {
	dataplane.Kernel

	log         *slog.Logger
	resolver    *dataplane.Resolver
	reconciler  *ipvs.Reconciler // applies the desired state to Kernel.Balancer
	driver      *attach.Driver
	connections *connections.Recorder
}

// open begins with the resolver, since containers query it all the time. The engine's driver follows as early as possible, since an
// engine that starts its containers waits for it.
func (k *kernel) open(_ context.Context, cfg Config) (err error) {
	k.log = cfg.Logger
	k.resolver, err = dataplane.OpenResolver(standby.Config{Path: cfg.namesFile(), DriverDir: cfg.driverDir(), Logger: cfg.Logger})
	if err != nil {
		return err
	}
	k.connections = connections.Open(cfg.recordFile(), cfg.Logger)
	if err := k.openPrograms(cfg); err != nil {
		return err
	}
	return k.openDriver(cfg)
}

func (k *kernel) openPrograms(cfg Config) error {
	programs, err := dataplane.OpenKernel(dataplane.KernelConfig{
		Overlay: overlay.Config{
			Driver: overlay.Driver(cfg.Datapath), KeyFile: cfg.keyFile(),
			WireGuardPort: cfg.WireGuardPort, VXLANPort: cfg.ports().DataPath,
			Direct: cfg.DirectRouting, KeepFirewall: cfg.KeepFirewall, RunDir: cfg.RunDir, Logger: cfg.Logger,
		},
		Balancer: dataplane.BalancerConfig{
			Balancer: cfg.Balancer, Mode: ebpf.Mode(cfg.BalancerMode), Connections: uint32(cfg.MaxConnections),
			RunDir: cfg.RunDir, Logger: cfg.Logger,
		},
		Policy:         dataplane.PolicyConfig{StateDir: cfg.StateDir, Lookups: k.resolver.Lookups, Record: k.connections.Record},
		BypassFirewall: cfg.BypassFirewall, HadEBPF: cfg.hadEBPFFile(),
	})
	if err != nil {
		return err
	}
	k.Kernel = programs
	k.reconciler = ipvs.NewReconciler(k.Balancer, ipvs.ReconcilerConfig{Look: k.Balancer.CheckInterval(), Logger: cfg.Logger})
	if err := k.resolver.AnswerInKernel(k.Overlay, k.Path); err != nil {
		cfg.Logger.Warn("the kernel answers no DNS queries, the resolver answers all", "error", err)
	}
	return nil
}

func (k *kernel) openDriver(cfg Config) (err error) {
	k.driver, err = attach.New(attach.Config{
		Socket: cfg.pluginSocket(), Dir: cfg.driverDir(), Overlay: k.Policy, RequireTask: true,
		Confiner: k.resolver.Lookups, Router: k.Overlay, Logger: cfg.Logger,
	})
	if err != nil {
		return fmt.Errorf("open the engine's network driver: %w", err)
	}
	k.resolver.Attach(k.driver, k.connections.Lookup)
	return nil
}

func (k *kernel) start(ctx context.Context, l *loops) {
	l.onStop(k.Policy.Start(ctx))
	l.onStop(k.connections.Start(ctx))
	l.Go(func() error { return k.Overlay.Run(ctx) })
	l.Go(func() error { return k.reconciler.Run(ctx) })
	l.Go(func() error { return k.Balancer.Run(ctx) })
}

// close leaves the state in the kernel, which goes on carrying packets.
func (k *kernel) close() {
	if k.driver != nil {
		k.driver.Close()
	}
	var errs []error
	if k.reconciler != nil {
		errs = append(errs, k.reconciler.Close(), k.Policy.Close(), k.Overlay.Close())
	}
	if k.resolver != nil {
		errs = append(errs, k.resolver.Close(), k.connections.Save())
	}
	if err := errors.Join(errs...); err != nil {
		k.log.Warn("closing the data plane", "error", err)
	}
}
