package api

import (
	"context"
	"net/http"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/guard"
	"github.com/meshd/meshd/meshd/api/wire"
)

// viewerKey has the stack of the tasks at a socket.
type viewerKey struct{}

// ForViewers returns the context in which to serve the socket of a stack's tasks with the label mesh.api.
func ForViewers(ctx context.Context, stack string) context.Context {
	return context.WithValue(access.WithUser(ctx, access.User{}), viewerKey{}, stack)
}

func (s *Server) serveViewer(w http.ResponseWriter, r *http.Request, stack string) {
	r, done, err := s.guard.AsTask(r, wire.ConnOf(r), stack)
	if err != nil {
		s.serve(w, r, func(w http.ResponseWriter, r *http.Request) { s.replyError(w, r, err) })
		return
	}
	defer done()
	s.serve(w, r, s.handle)
}

// readerKey has the function that learns of the refused writes at a read-only socket.
type readerKey struct{}

// ForReaders returns the context in which to serve a socket that tasks mount read-only; see guard.ReaderFor.
func ForReaders(ctx context.Context, refused func(request string)) context.Context {
	return context.WithValue(access.WithUser(ctx, access.User{}), readerKey{}, refused)
}

func (s *Server) serveReader(w http.ResponseWriter, r *http.Request, refused func(request string)) {
	s.serve(w, r, func(w http.ResponseWriter, r *http.Request) {
		u, err := guard.ReaderFor(r)
		if err == nil {
			s.handle(w, r.WithContext(access.WithUser(r.Context(), u)))
			return
		}
		if guard.Writes(r) {
			refused(r.Method + " " + r.URL.Path)
		}
		s.replyError(w, r, err)
	})
}
