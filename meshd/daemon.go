package meshd

import (
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/meshd/host/sockets"
	"github.com/meshd/meshd/meshd/membership"
	"github.com/meshd/meshd/meshd/selftest"
)

// Daemon is one running node, as the API sees it.
type Daemon struct {
	*membership.Membership
	*selftest.Examiner
}

// Run runs a node's daemon until ctx ends or a loop of one of its parts fails. Containers keep running after that.
func Run(ctx context.Context, cfg Config) error {
	if err := cfg.check(); err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)

	// The parts exist before they are opened, so that one can be told of a later one. It calls that only once all have started.
	var (
		in      = new(entrances)
		web     = new(webProxy)
		network = new(dataPlane)
		tasks   = new(taskRuntime)
		member  = new(clusterMember)
		watch   = new(observation)
		server  = new(apiServer)
		cluster = clusterLink{member}
	)

	// Opening takes a part's sockets, files and kernel objects, and starting runs its loops. Both happen in this order, and stopping
	// and closing in the opposite one. After a part has failed to open, the later ones are left out.
	var all parts
	defer all.close()
	// Clients wait at the sockets from now on, instead of being refused.
	open(ctx, &all, in, cfg)
	// The data plane hands its routes to the proxy, whose process runs only while a service needs it.
	open(ctx, &all, web, webConfig{Config: cfg, in: in, cluster: cluster, network: network})
	// It takes over what an earlier daemon has left in the kernel. It closes late, since the engine may still call its driver.
	open(ctx, &all, network, dataPlaneConfig{Config: cfg, web: web, cluster: cluster})
	// The engine's containers, images and volumes. It connects to the engine only when it needs to.
	open(ctx, &all, tasks, taskConfig{Config: cfg, network: network, cluster: cluster, server: server})
	// The member carries out the cluster's decisions with the two parts above, so it stops before them.
	open(ctx, &all, member, memberConfig{Config: cfg, network: network, tasks: tasks, watch: watch, server: server})
	// Metrics, checks and problems read all parts above.
	open(ctx, &all, watch, observationConfig{Config: cfg, web: web, network: network, tasks: tasks, member: member})
	// The API offers all of that to users and to managers.
	open(ctx, &all, server, apiConfig{Config: cfg, in: in, web: web, network: network, tasks: tasks, member: member, watch: watch})
	if all.err != nil {
		return all.err
	}
	stop := all.start(ctx, g)
	defer stop()

	// The node returns to its cluster last. That needs the engine, which systemd starts only when meshd is ready.
	if err := sockets.Ready(ctx); err != nil {
		cfg.Logger.Warn("cannot notify systemd that meshd is ready", "error", err)
	}
	failure := member.Resume() // if it fails, Run tries again
	tasks.viewers.Resume(ctx)  // the API sockets of running tasks
	tasks.readers.Resume(ctx)
	g.Go(func() error { return member.Run(ctx, failure) })
	network.warnOfMissingAddresses()
	cfg.Logger.Info("meshd started", "version", cfg.Version, "socket", cfg.Socket)
	if err := g.Wait(); !errors.Is(err, context.Canceled) { // canceled by a regular shutdown
		return err
	}
	return nil
}
