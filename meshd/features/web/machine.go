package web

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"path/filepath"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/dataplane"
	"github.com/meshd/meshd/meshd/features/web/launch"
	"github.com/meshd/meshd/meshd/features/web/storage/message"
	"github.com/meshd/meshd/meshd/features/web/storage/server"
	"github.com/meshd/meshd/meshd/node"
)

// Config configures a Proxy.
type Config struct {
	// Program is the path of meshd-http, and AccessLog that of its access log, or empty for none.
	Program, AccessLog string
	// RunDir has the proxy's sockets, and the files with which the next daemon takes it over.
	RunDir string
	// Storage is the socket at which the proxy asks for certificates.
	Storage net.Listener
	Cluster *node.Current
	// Namespace returns the path of a task's network namespace, or "" if it has none.
	Namespace func(task string) string
	// Wake asks the leader to start a sleeping service.
	Wake    func(service, cause string)
	Version string
	Logger  *slog.Logger
}

// Proxy is the daemon's side of the HTTP proxy. That is a process of its own, which serves until the next daemon takes it over.
type Proxy struct {
	*launch.Proxy
	// Redirector sends the calls between services to the proxy.
	Redirector *Redirector
	// Routes is what the data plane needs to configure the proxy.
	Routes *dataplane.Web

	cfg Config
}

// Open returns a Proxy. Its process runs only while a service needs it.
func Open(cfg Config) *Proxy {
	p, changes := &Proxy{cfg: cfg}, make(chan struct{}, 1)
	changed := func() { tick.Wake(changes) }
	p.Proxy = launch.New(launch.Config{
		Program: cfg.Program, Dir: cfg.RunDir, Args: []string{"--storage", message.Socket(cfg.RunDir)},
		Version: cfg.Version, Ready: changed, Logger: cfg.Logger,
	})
	p.Redirector = NewRedirector(RedirectConfig{
		Proxy: p.Proxy, Namespace: cfg.Namespace, File: filepath.Join(cfg.RunDir, "calls.json"), Changed: changed, Logger: cfg.Logger,
	})
	given := newSecretCache(secretsConfig{Connect: cfg.Cluster.Manager, Changed: changed, Logger: cfg.Logger})
	p.Routes = &dataplane.Web{
		Proxy: p.Redirector, Resume: p.Redirector.Resume, Prepare: p.Redirector.Prepare, Status: p.Status, Changed: changes,
		ForwardsFile: filepath.Join(cfg.RunDir, "doors.json"), HTTP: []string{":80"}, HTTPS: []string{":443"},
		AccessLog: cfg.AccessLog, Secrets: given.Of,
	}
	return p
}

// Redirects reports whether a task's connections to a destination go to the proxy.
func (p *Proxy) Redirects(task string, to netip.AddrPort) bool {
	return p.Redirector.Redirects(task, to)
}

// Run implements Machine.
func (p *Proxy) Run(ctx context.Context) error {
	relay := &server.Relay{Connect: p.session, Wake: p.cfg.Wake, Logger: p.cfg.Logger}
	return relay.Serve(ctx, p.cfg.Storage)
}

func (p *Proxy) session(ctx context.Context) (s server.Session, _ error) {
	n, manager, err := p.cfg.Cluster.Session(ctx)
	if err != nil {
		return s, err
	}
	return server.Session{Client: n.Client, Manager: manager, AwaitLoss: n.Agent.AwaitLoss}, nil
}
