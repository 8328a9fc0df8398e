package meshd

import (
	"context"

	"github.com/meshd/meshd/meshd/dataplane"
	"github.com/meshd/meshd/meshd/web/launch"
	"github.com/meshd/meshd/meshd/web/redirect"
	"github.com/meshd/meshd/meshd/web/secrets"
	"github.com/meshd/meshd/meshd/web/storage/message"
	"github.com/meshd/meshd/meshd/web/storage/server"
)

type webConfig struct {
	Config
	in      *entrances
	cluster clusterLink
	network *dataPlane // opens later
}

// webProxy is the daemon's side of the HTTP proxy, which is a process of its own.
type webProxy struct {
	cfg       webConfig
	process   *launch.Proxy
	redirects *redirect.Redirector
	// routes is what the data plane needs to configure the proxy.
	routes *dataplane.Web
}

func (w *webProxy) open(_ context.Context, cfg webConfig) error {
	w.cfg = cfg
	changed := func() { cfg.network.state.Refresh() }
	w.process = launch.New(launch.Config{
		Program: cfg.HTTPProxy, Dir: cfg.RunDir, Args: []string{"--storage", message.Socket(cfg.RunDir)},
		Version: cfg.Version, Ready: changed, Logger: cfg.Logger,
	})
	w.redirects = redirect.New(redirect.Config{
		Proxy: w.process, Namespace: func(task string) string { return cfg.network.driver.Namespace(task) },
		File: cfg.callsFile(), Changed: changed, Logger: cfg.Logger,
	})
	given := secrets.New(secrets.Config{Connect: cfg.cluster.managerClient, Changed: changed, Logger: cfg.Logger})
	w.routes = &dataplane.Web{
		Proxy: w.redirects, Resume: w.redirects.Resume, Prepare: w.redirects.Prepare, Status: w.process.Status,
		ForwardsFile: cfg.forwardsFile(), HTTP: []string{":80"}, HTTPS: []string{":443"}, AccessLog: cfg.HTTPAccessLog, Secrets: given.Of,
	}
	return nil
}

func (w *webProxy) start(ctx context.Context, l *loops) {
	relay := &server.Relay{Connect: w.cfg.cluster.session, Wake: w.cfg.network.waker.Wake, Logger: w.cfg.Logger}
	l.Go(func() error { return relay.Serve(ctx, w.cfg.in.storage) })
}

// close leaves the process running, so that it serves until the next daemon takes it over.
func (*webProxy) close() {}
