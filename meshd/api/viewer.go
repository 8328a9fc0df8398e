package api

import (
	"context"
	"net"
	"net/http"

	"github.com/meshd/meshd/meshd/access"
)

// viewerKey has the stack of the tasks at a socket.
type viewerKey struct{}

// ServeViewers is like Serve for the socket of a stack's tasks with the label mesh.api.
func (s *Server) ServeViewers(ctx context.Context, l net.Listener, stack string) error {
	return s.Serve(context.WithValue(access.WithUser(ctx, access.User{}), viewerKey{}, stack), l)
}

func (s *Server) serveViewer(w http.ResponseWriter, r *http.Request, stack string) {
	r, done, err := s.guard.AsTask(r, connOf(r), stack)
	if err != nil {
		s.serve(w, r, func(w http.ResponseWriter, r *http.Request) { s.replyError(w, r, err) })
		return
	}
	defer done()
	s.serve(w, r, s.handle)
}
