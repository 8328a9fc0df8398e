package meshd

import (
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/meshd/feature"
	"github.com/meshd/meshd/meshd/features/access"
	"github.com/meshd/meshd/meshd/features/alerts"
	"github.com/meshd/meshd/meshd/features/backups"
	"github.com/meshd/meshd/meshd/features/compose"
	"github.com/meshd/meshd/meshd/features/dashboard"
	"github.com/meshd/meshd/meshd/features/devices"
	"github.com/meshd/meshd/meshd/features/floating"
	"github.com/meshd/meshd/meshd/features/forward"
	"github.com/meshd/meshd/meshd/features/images"
	"github.com/meshd/meshd/meshd/features/policy"
	"github.com/meshd/meshd/meshd/features/scaling"
	"github.com/meshd/meshd/meshd/features/volumes"
	"github.com/meshd/meshd/meshd/features/web"
	"github.com/meshd/meshd/meshd/host/sockets"
	"github.com/meshd/meshd/meshd/node"
)

// Run runs a node's daemon until ctx ends or a loop of one of its parts fails. Containers keep running after that.
func Run(ctx context.Context, cfg Config) error {
	if err := cfg.check(); err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)

	// Opening takes a part's sockets, files and kernel objects, and starting runs its loops. Both happen in this order, and stopping
	// and closing in the opposite one. A part knows only earlier ones. After a part has failed to open, the later ones are left out.
	var all parts
	defer all.close()
	// The parts reach the cluster through the current node, once there is one.
	cluster := new(node.Current)
	// Clients wait at the sockets from now on, instead of being refused.
	in := open[entrances](ctx, &all, cfg)
	// It takes over what an earlier daemon has left in the kernel. It closes late, since the engine may still call its driver.
	kernel := open[kernel](ctx, &all, cfg)
	// The data plane turns the cluster's state into that of the kernel, the resolver and the HTTP proxy.
	network := open[dataPlane](ctx, &all, dataPlaneConfig{cfg, cluster, in, kernel})
	// The engine's containers and images. It connects to the engine only when it needs to.
	tasks := open[taskRuntime](ctx, &all, taskConfig{cfg, cluster, in, network})
	// The features use the parts above, and the parts below call their hooks.
	features := open[featureSet](ctx, &all, featureConfig{cfg, cluster, in, network, tasks})
	// Metrics, checks and conditions read the parts above.
	watch := open[observation](ctx, &all, observationConfig{cfg, cluster, network, tasks, features})
	// The member joins a cluster, and carries out its decisions.
	member := open[clusterMember](ctx, &all, memberConfig{cfg, cluster, in, network, tasks, features, watch})
	// The API offers all of that to users and to managers.
	open[apiServer](ctx, &all, apiConfig{cfg, in, network, tasks, features, watch, member})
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

// Features returns all features. A feature may use what earlier ones add to a manager.
func (m Machine) Features() feature.List {
	return feature.List{
		volumes.Feature(m.Volumes),
		backups.Feature(m.Backups),
		images.Feature(m.Images),
		compose.Feature(m.Compose),
		scaling.Feature(m.Scaling),
		web.Feature(m.Web),
		policy.Feature(m.Policy),
		access.Feature(m.Access),
		forward.Feature(m.Forward),
		devices.Feature(m.Devices),
		alerts.Feature(m.Alerts),
		dashboard.Feature(),
		floating.Feature(m.Floating),
	}
}
