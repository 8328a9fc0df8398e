package snapshots

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"net/url"
	"time"

	"github.com/meshd/meshd/meshd/features/backups/restic"
	"github.com/meshd/meshd/meshd/features/volumes/disk"
)

// Node carries out the orders on a node.
type Node struct {
	Disk   *disk.Node
	Restic restic.Program
	// Cluster reaches the repositories.
	Cluster http.RoundTripper
	// Exec runs a shell command in a container.
	Exec func(ctx context.Context, container, command string) error
	// Pause is Pauser's While.
	Pause  func(ctx context.Context, containers []string, limit time.Duration, f func(context.Context) error) (time.Duration, error)
	Logger *slog.Logger
}

// Register adds the orders to n.Disk.
func Register(n Node) {
	backupOrder.Handle(n.Disk, n.backUp)
	restoreOrder.Handle(n.Disk, n.restore)
}

// connect returns a repository that passes restic's requests on to the leader.
func (n Node) connect(r Repository) (restic.Repository, error) {
	base, err := url.Parse(r.URL)
	if err != nil {
		return restic.Repository{}, fmt.Errorf("invalid repository: %w", err)
	}
	return restic.Repository{Password: r.Password, Handler: &httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.SetURL(base) },
		Transport: n.Cluster, ErrorLog: slog.NewLogLogger(n.Logger.Handler(), slog.LevelDebug), // restic retries
	}}, nil
}
