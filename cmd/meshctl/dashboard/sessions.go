package dashboard

import (
	"context"
	"crypto/rand"
	"net/http"
	"sync"
	"time"

	"github.com/meshd/meshd/meshd/api/fault"
)

// Limits of a session.
const (
	// sessionIdle is how long a session lasts without any request or open page.
	sessionIdle = 3600 * time.Second
	// sessionTotal is the maximum lifetime of a session.
	sessionTotal = 12 * sessionIdle
	// maxRequests limits concurrent requests per user. An open page has up to three streams.
	maxRequests = 100
)

// session is a logged-in browser.
type session struct {
	user        User
	login, used time.Time
	// requests maps the in-flight requests to their cancel functions.
	requests map[*http.Request]context.CancelFunc
}

// sessions holds all sessions by their tokens.
type sessions struct {
	idle, total time.Duration
	// valid reports whether a user has not changed since the login.
	valid   func(User) bool
	mu      sync.Mutex
	byToken map[string]*session
}

// start starts a session and returns its token. Either half of it is too long to guess.
func (s *sessions) start(u User) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	token, now := rand.Text()+rand.Text(), time.Now()
	s.byToken[token] = &session{user: u, login: now, used: now, requests: map[*http.Request]context.CancelFunc{}}
	return token
}

// end ends a session and its requests.
func (s *sessions) end(token string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.drop(token)
}

func (s *sessions) drop(token string) {
	if old := s.byToken[token]; old != nil {
		delete(s.byToken, token)
		for _, cancel := range old.requests {
			cancel()
		}
	}
}

// errNoSession is the error for requests without a session, or with one that has ended.
var errNoSession = fault.New(http.StatusUnauthorized, "not logged in, or the session has ended")

// begin adds a request to a session. It returns the request with a context that also ends with the session, the user, and a function
// to call at the end of the request.
func (s *sessions) begin(token string, r *http.Request) (*http.Request, User, func(), error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	current := s.byToken[token]
	if current == nil || !s.alive(current) {
		s.drop(token)
		return nil, User{}, nil, errNoSession
	}
	if s.inFlight(current.user) >= maxRequests {
		return nil, User{}, nil, fault.New(http.StatusTooManyRequests,
			"%s has %d requests at work: close some pages", current.user.Name, maxRequests)
	}
	ctx, cancel := context.WithCancel(r.Context())
	current.requests[r] = cancel
	return r.WithContext(ctx), current.user, func() {
		cancel()
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(current.requests, r)
		current.used = time.Now()
	}, nil
}

// alive reports whether a session is still valid.
func (s *sessions) alive(c *session) bool {
	idle := len(c.requests) == 0 && time.Since(c.used) > s.idle
	return !idle && time.Since(c.login) <= s.total && s.valid(c.user)
}

// inFlight returns the number of in-flight requests in all sessions of a user.
func (s *sessions) inFlight(u User) int {
	n := 0
	for _, c := range s.byToken {
		if c.user.Name == u.Name {
			n += len(c.requests)
		}
	}
	return n
}

// sweep periodically ends expired sessions, including those with open streams, until ctx ends.
func (s *sessions) sweep(ctx context.Context) {
	tick := time.NewTicker(sweepInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		s.dropEnded()
	}
}

func (s *sessions) dropEnded() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for token, c := range s.byToken {
		if !s.alive(c) {
			s.drop(token)
		}
	}
}
