package meshd

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"

	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/features/web/storage/message"
	"github.com/meshd/meshd/meshd/host/sockets"
)

// entrances are the sockets at which the daemon takes requests, and the log of these requests. Other parts serve them.
type entrances struct {
	api []net.Listener
	// storage connects this node's HTTP proxy to the cluster's certificates.
	storage net.Listener
	audit   io.Writer
	// calls has the handlers for requests of managers.
	calls *http.ServeMux
	// later passes the sockets that open later to the API; see serve.
	later chan func(*api.Server)
}

func (e *entrances) open(_ context.Context, cfg Config) (err error) {
	e.calls, e.later = http.NewServeMux(), make(chan func(*api.Server))
	for _, dir := range []string{cfg.StateDir, cfg.driverDir(), cfg.RunDir, cfg.PluginDir, filepath.Dir(cfg.Socket)} {
		if err := os.MkdirAll(dir, 0o711); err != nil {
			return fmt.Errorf("create directory: %w", err)
		}
	}
	e.api, err = sockets.Open(sockets.Config{Path: cfg.Socket, Group: cfg.Group, Logger: cfg.Logger})
	if err != nil {
		return err
	}
	handoff, err := sockets.ListenHandoff(handoffSocket(cfg.RunDir))
	if err != nil {
		return err
	}
	e.api = append(e.api, handoff)
	e.storage, err = sockets.Listen(message.Socket(cfg.RunDir), "")
	if err != nil {
		return err
	}
	if err := os.Chmod(message.Socket(cfg.RunDir), 0o600); err != nil { // it gives access to private keys
		return err
	}
	hosts, err := cfg.tcp().Listen()
	if err != nil {
		return err
	}
	e.api = append(e.api, hosts...)
	e.audit, err = cfg.openAudit()
	return err
}

// serve has the API serve one more socket until ctx ends, and closes it. ctx says who its clients are.
func (e *entrances) serve(ctx context.Context, l net.Listener) error {
	served := make(chan error)
	select {
	case e.later <- func(s *api.Server) { served <- s.Serve(ctx, l) }:
		return <-served
	case <-ctx.Done():
		_ = l.Close() // its owner may have closed it already
		return nil
	}
}

func (*entrances) start(context.Context, *loops) {}

func (e *entrances) close() {
	for _, l := range e.api {
		l.Close()
	}
	if e.storage != nil {
		e.storage.Close()
	}
	if file, ok := e.audit.(*os.File); ok && file != os.Stdout {
		file.Close()
	}
}
