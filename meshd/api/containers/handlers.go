// Package containers handles API requests for containers. It forwards them to the node's Docker Engine, and rewrites requests and responses
// so that containers can attach to swarm networks.
package containers

import (
	"context"
	"log/slog"
	"net/http"
	"sync"

	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/member"
)

// Handlers handles requests for containers of the node's engine.
type Handlers struct {
	Config
	ports portCache
	// choosing is held from the choice of free ports until the engine has their container.
	choosing sync.Mutex
}

// Config configures Handlers.
type Config struct {
	Node   member.Node
	Engine *engine.Engine
	// StartHolder is needed for builds on networks of the swarm.
	StartHolder HolderFunc
	Log         *slog.Logger
}

// New returns the handlers.
func New(c Config) *Handlers {
	return &Handlers{Config: c}
}

// Published reports whether a container is a task whose service publishes ports in mode ingress.
func (h *Handlers) Published(ctx context.Context, id string) bool {
	return h.ports.get(ctx, h.Engine, id).published
}

// writeResult sends the results of engine.Fetch to the client.
func writeResult(w http.ResponseWriter, status int, header http.Header, body []byte, err error) error {
	if err != nil {
		return err
	}
	return engine.WriteResponse(w, status, header, body)
}
