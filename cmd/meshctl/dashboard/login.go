package dashboard

import (
	"cmp"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"sync"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/wire"
)

// maxLogin is the maximum size of a login request's body, in bytes.
const maxLogin = 8 << 10

// serveSession handles /session: GET returns the user, POST logs in, and DELETE logs out.
func (s *Server) serveSession(w http.ResponseWriter, r *http.Request) error {
	switch r.Method {
	case http.MethodGet:
		err := s.withSession(r, func(r *http.Request, u User) error {
			if !u.own && s.refusal(r.Context(), u) != nil {
				s.sessions.end(s.token(r))
				return errNoSession
			}
			return s.describe(w, u, "")
		})
		if errors.Is(err, errNoSession) {
			return s.askForLogin(w, r)
		}
		return err
	case http.MethodPost:
		return s.login(w, r)
	case http.MethodDelete:
		s.sessions.end(s.token(r))
		s.setCookie(w, r, "", "")
		w.WriteHeader(http.StatusNoContent)
		return nil
	}
	return fault.New(http.StatusMethodNotAllowed, "use GET, POST or DELETE")
}

// describe writes the session's user, role and cluster name. The key is empty unless the session is new.
func (s *Server) describe(w http.ResponseWriter, u User, key string) error {
	wire.Reply(w, http.StatusOK, struct {
		User    string      `json:"user"`
		Role    access.Role `json:"role"`
		Stacks  []string    `json:"stacks,omitempty"`
		Cluster string      `json:"cluster"`
		Key     string      `json:"key,omitempty"`
	}{u.Name, u.Role, u.credential().Stacks, s.Cluster, key})
	return nil
}

// noLogin explains how to reopen a single-user dashboard.
const noLogin = "this dashboard opens with a link that works once: stop \"meshctl dashboard\", start it again, and open the new link"

// oldPage is for a page that sends no key, not even a placeholder.
const oldPage = "the manager is older than this meshctl: upgrade it, or run the meshctl of its own version"

// askForLogin responds to a request without a session. The response indicates whether password login is available.
func (s *Server) askForLogin(w http.ResponseWriter, r *http.Request) error {
	text, login, issuers := errNoSession.Error(), s.Users != nil, []string(nil)
	if r.Header.Get(keyHeader) == "" {
		text, login = oldPage, false
	} else if !login {
		text = noLogin
	} else if end, err := s.pages.take(r.Context(), sourceOf(s.address(r))); err == nil {
		issuers = s.issuers(r.Context())
		end()
	}
	wire.Reply(w, http.StatusUnauthorized, struct {
		Message string   `json:"message"`
		Login   bool     `json:"login"`
		Issuers []string `json:"issuers,omitempty"`
	}{text, login, issuers})
	return nil
}

func (s *Server) login(w http.ResponseWriter, r *http.Request) error {
	if s.Users == nil {
		return fault.New(http.StatusForbidden, noLogin)
	}
	var ask struct{ User, Password, Issuer, Response string }
	r.Body = http.MaxBytesReader(w, r.Body, maxLogin)
	if err := wire.DecodeBody(w, r, &ask); err != nil {
		return err
	}
	addr, name := s.address(r), fmt.Sprintf("%.64s", ask.User) // the name is untrusted, so log at most the length of a valid one
	if wait := s.attempts.take(addr, cmp.Or(ask.User, sourceOf(addr))); wait > 0 {
		s.rejectLog.Do(func() { s.Log.Warn("too many login attempts", "user", name, "address", addr) })
		w.Header().Set("Retry-After", strconv.Itoa(int(math.Ceil(wait.Seconds()))))
		return fault.New(http.StatusTooManyRequests, "too many login attempts: try again in %d seconds", int(math.Ceil(wait.Seconds())))
	}
	if ask.Issuer != "" {
		return s.startSignOn(w, r, ask.Issuer)
	} else if ask.Response != "" {
		return s.finishSignOn(w, r, ask.Response)
	}
	u, err := s.authenticate(r, ask.User, ask.Password)
	if errors.Is(err, errWrongPassword) {
		s.Log.Warn("login rejected", "user", name, "address", addr)
		return fault.New(http.StatusUnauthorized, "%v", errWrongPassword)
	}
	if err != nil {
		s.Log.Error("login failed", "user", name, "error", err)
		return fault.New(http.StatusInternalServerError, "the login failed: see the log of the dashboard")
	}
	s.registered.Store(false)
	return s.startSession(w, r, u)
}

func (s *Server) startSession(w http.ResponseWriter, r *http.Request, u User) error {
	if err := s.refusal(r.Context(), u); err != nil {
		return err
	}
	s.Log.Info("login", "user", u.Name, "role", u.Role, "address", s.address(r))
	return s.describe(w, u, s.beginSession(w, r, u))
}

// authenticate verifies one password at a time, so that logins cannot occupy all CPUs.
func (s *Server) authenticate(r *http.Request, name, password string) (User, error) {
	select {
	case s.hashing <- struct{}{}:
		defer func() { <-s.hashing }()
		return s.Users.authenticate(name, password)
	case <-r.Context().Done():
		return User{}, r.Context().Err()
	}
}

// valid reports whether a user's role and password are unchanged since the login. The manager judges tokens.
func (s *Server) valid(u User) bool {
	if u.own || u.token != "" {
		return true
	}
	now, err := s.Users.find(u.Name)
	return err == nil && now == u
}

// address returns the address of the browser.
func (s *Server) address(r *http.Request) netip.Addr {
	if s.External != nil { // the proxy appended the last entry
		chain := strings.Split(strings.Join(r.Header.Values("X-Forwarded-For"), ","), ",")
		if addr, err := netip.ParseAddr(strings.TrimSpace(chain[len(chain)-1])); err == nil {
			return addr
		}
	}
	host, _, _ := net.SplitHostPort(r.RemoteAddr)
	addr, _ := netip.ParseAddr(host)
	return addr
}

// withSession calls serve if the request has a valid session, and returns an error otherwise.
func (s *Server) withSession(r *http.Request, serve func(*http.Request, User) error) error {
	r, u, done, err := s.sessions.begin(s.token(r), r)
	if err != nil {
		return err
	}
	defer done()
	return serve(r, u)
}

// linkParameter is the query parameter that holds the one-time token.
const linkParameter = "token"

// link holds the one-time token that opens a single-user dashboard.
type link struct {
	mu    sync.Mutex
	token string
}

// take reports whether token is valid, and invalidates it if so.
func (l *link) take(token string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.token == "" || subtle.ConstantTimeCompare([]byte(token), []byte(l.token)) != 1 {
		return false
	}
	l.token = ""
	return true
}

// loginLink returns the query of the URL that opens a dashboard without a login. It works once.
func (s *Server) loginLink() string {
	s.link.mu.Lock()
	defer s.link.mu.Unlock()
	s.link.token = rand.Text()
	return "?" + linkParameter + "=" + s.link.token
}

// openLink starts a session if the one-time token is valid. It redirects to remove the token from the browser's address bar.
func (s *Server) openLink(w http.ResponseWriter, r *http.Request) error {
	page := "./"
	if s.Users == nil && s.link.take(r.URL.Query().Get(linkParameter)) {
		page += "#key=" + s.beginSession(w, r, s.Owner)
	}
	http.Redirect(w, r, page, http.StatusSeeOther)
	return nil
}
