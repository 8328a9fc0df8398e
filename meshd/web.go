package meshd

import (
	"context"
	"net"
	"os"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/meshd/dataplane"
	"github.com/meshd/meshd/meshd/host/sockets"
	"github.com/meshd/meshd/meshd/web/launch"
	"github.com/meshd/meshd/meshd/web/redirect"
	"github.com/meshd/meshd/meshd/web/secrets"
	"github.com/meshd/meshd/meshd/web/storage/message"
	"github.com/meshd/meshd/meshd/web/storage/server"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// listenStorage opens the socket through which this node's HTTP proxy accesses the cluster's certificate storage. Only root may
// use it, because it gives access to private keys.
func listenStorage(runDir string) (net.Listener, error) {
	l, err := sockets.Listen(message.Socket(runDir), "")
	if err != nil {
		return nil, err
	}
	return l, os.Chmod(message.Socket(runDir), 0o600)
}

func (d *Daemon) serveStorage(ctx context.Context, l net.Listener) error {
	return (&server.Relay{Connect: d.connectStorage, Wake: d.waker.Wake, Logger: d.log}).Serve(ctx, l)
}

// connectStorage returns the node's session with a manager.
func (d *Daemon) connectStorage(ctx context.Context) (s server.Session, err error) {
	n := d.Node()
	if n == nil {
		return s, rpc.Errorf(errdefs.ErrUnavailable, "this node is not in a swarm")
	}
	s = server.Session{Client: n.Client, Manager: n.Agent.Manager(ctx), AwaitLoss: n.Agent.AwaitLoss}
	if s.Manager == "" {
		return s, rpc.Errorf(errdefs.ErrUnavailable, "this node has no connection to a manager of the swarm")
	}
	return s, nil
}

// openWeb prepares the node's HTTP proxy, which runs only while a service needs it.
func (d *Daemon) openWeb(cfg Config) *dataplane.Web {
	changed := func() { d.data.Refresh() }
	d.proxy = launch.New(launch.Config{
		Program: cfg.HTTPProxy, Dir: cfg.RunDir, Args: []string{"--storage", message.Socket(cfg.RunDir)}, Version: cfg.Version, Ready: changed, Logger: cfg.Logger,
	})
	d.calls = redirect.New(redirect.Config{
		Proxy: d.proxy, Namespace: func(task string) string { return d.driver.Namespace(task) }, File: cfg.callsFile(), Changed: changed, Logger: cfg.Logger,
	})
	given := secrets.New(secrets.Config{Connect: d.managerClient, Changed: changed, Logger: cfg.Logger})
	return &dataplane.Web{
		Proxy: d.calls, Resume: d.calls.Resume, Prepare: d.calls.Prepare, Status: d.proxy.Status,
		ForwardsFile: cfg.forwardsFile(), HTTP: []string{":80"}, HTTPS: []string{":443"}, AccessLog: cfg.HTTPAccessLog, Secrets: given.Of,
	}
}

// managerClient returns an RPC client and the address of a manager.
func (d *Daemon) managerClient(ctx context.Context) (*rpc.Client, string, error) {
	s, err := d.connectStorage(ctx)
	return s.Client, s.Manager, err
}
