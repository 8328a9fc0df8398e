package api

import (
	"context"
	"net"
	"net/http"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/readonly"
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

// readerKey has the function that learns of the refused writes at a read-only socket.
type readerKey struct{}

// ServeReaders is like Serve for a socket that tasks mount read-only; see package readonly.
func (s *Server) ServeReaders(ctx context.Context, l net.Listener, refused func(request string)) error {
	return s.Serve(context.WithValue(access.WithUser(ctx, access.User{}), readerKey{}, refused), l)
}

func (s *Server) serveReader(w http.ResponseWriter, r *http.Request, refused func(request string)) {
	s.serve(w, r, func(w http.ResponseWriter, r *http.Request) {
		u, err := readonly.UserFor(r)
		if err == nil {
			s.handle(w, r.WithContext(access.WithUser(r.Context(), u)))
			return
		}
		if readonly.Writes(r) {
			refused(r.Method + " " + r.URL.Path)
		}
		s.replyError(w, r, err)
	})
}
