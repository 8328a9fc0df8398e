package api

import (
	"net/http"
	"slices"
	"strings"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/guard"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

// endsManager has the requests that stop this manager, and with it the requests of its users. They would be canceled halfway.
var endsManager = map[string]bool{"/swarm/leave": true, "/swarm/init": true, "/mesh/restore": true}

// authenticate serves a request as the user whose credential it has, or else as the user of its listener.
func (s *Server) authenticate(w http.ResponseWriter, r *http.Request) {
	proof, found := guard.TakeProof(r)
	if refused, ok := r.Context().Value(readerKey{}).(func(string)); ok {
		s.serveReader(w, r, refused)
		return
	}
	if stack, ok := r.Context().Value(viewerKey{}).(string); ok && !found {
		s.serveViewer(w, r, stack)
		return
	}
	r = guard.CutPrefix(w, r, found)
	if !found && access.UserOf(r.Context()).Role.Valid() {
		s.serveDeclared(w, r, s.handle)
		return
	}
	var u access.User
	var err error
	if found {
		u, err = s.guard.Identify(r.Context(), wire.ConnOf(r), proof)
	}
	if u.Role.Valid() {
		var done func()
		r, done = s.guard.While(r, wire.ConnOf(r), u, func(v *store.View) bool { return proof.Find(v) != nil })
		defer done()
	} else {
		r = r.WithContext(access.WithUser(r.Context(), u))
		w.Header().Set("Connection", "close")
		r.Header.Del(report.UserHeader) // the client must learn what is wrong with its own credential
	}
	s.serveDeclared(w, r, func(w http.ResponseWriter, r *http.Request) {
		switch _, path, _ := wire.SplitVersion(r.URL.Path); {
		case !u.Restricted() && endsManager[path]:
			err = fault.New(http.StatusForbidden, "this request stops the manager that checks your credential: send it to its socket, for example through ssh")
		case u.Role.Valid():
		case s.isPublic(r, path): // also for an expired certificate, whose owner wants to log in again
			err = nil
		case err == nil:
			err = wire.Require(r, access.View)
		}
		if err != nil {
			s.replyError(w, r, err)
			return
		}
		s.handle(w, r)
	})
}

// serveDeclared is like serve, but lets an admin act for another user.
func (s *Server) serveDeclared(w http.ResponseWriter, r *http.Request, handler http.HandlerFunc) {
	r, done, err := s.guard.Declared(r, wire.ConnOf(r))
	defer done()
	if err != nil {
		handler = func(w http.ResponseWriter, r *http.Request) { s.replyError(w, r, err) }
	}
	s.serve(w, r, handler)
}

func (s *Server) isPublic(r *http.Request, path string) bool {
	segments := strings.Split(path, "/")[1:]
	return slices.ContainsFunc(s.routes, func(rt wire.Route) bool { return rt.Right == access.Public && rt.Match(r, segments) })
}
