package stacks

import (
	"cmp"
	"context"
	"encoding/json"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/audit"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/deploy/history"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
)

// "docker stack deploy" sends no transaction, but its requests have a fixed order:
//
//	lists the networks of the stack       a session begins; "service update" and "service scale" do not do that
//	writes secrets and configs            the first write opens the deploy
//	looks up an image, writes a service   for each service
//	lists tasks, or disconnects           the deploy closes
//
// Other commands list these networks too, and all clients on one other machine look alike. So a session without an open deploy ends at a
// request that no deploy sends: "service update" inspects its service, and "stack rm" removes networks.
//
// Behind a proxy, connections say nothing about clients. The deploy then closes after idleTime.
//
// A client that dies between two services looks like one that has finished, unless it has left out a migration.

const (
	// idleTime is how long a deploy stays open without a request in flight.
	idleTime = 10 * time.Second
	// sessionLife ends a session without writes. Until then, a client that has only paused opens another deploy.
	sessionLife = 3 * time.Minute
	checkEvery  = history.Lease / 8
)

// client identifies a process, or another machine.
type client struct {
	pid                    int32
	name, host, credential string
}

func clientOf(r *http.Request) client {
	p := audit.PeerOf(r)
	return client{p.PID, p.Name, hostOf(p), access.UserOf(r.Context()).Credential}
}

type sessionKey struct {
	client
	stack string
}

// session follows one client that may be deploying a stack. sessions.mu guards its fields.
type session struct {
	sessionKey
	conn   net.Conn // nil once the client has used another one
	deploy string   // the ID of the open deploy, or ""
	// complete is set if the last step was an accepted service. Otherwise the client had more to send.
	complete bool
	// confined is set if only a write through conn can open a deploy.
	confined bool
	// sent has the names of the accepted services, until the client shows that it has no others.
	sent            []string
	inFlight        int
	active, written time.Time
}

func (s *session) idle() bool { return s.deploy == "" && s.inFlight == 0 }

// sessions groups the requests of Docker's client into deploys.
type sessions struct {
	Config
	mu  sync.Mutex
	all map[sessionKey]*session
}

var writes = regexp.MustCompile(`^/(secrets|configs|services)/(create|[^/]+/update)$`)

func (t *sessions) serve(w http.ResponseWriter, r *http.Request, conn net.Conn) error {
	switch path, get := r.URL.Path, r.Method == http.MethodGet; {
	case conn == nil:
	case get && path == "/networks":
		if err := t.begin(r, conn); err != nil {
			return err
		}
	case get && path == "/tasks":
		t.finish(conn, func(s *session) { s.sent = nil })
	case get && strings.HasPrefix(path, "/services/"), r.Method == http.MethodDelete && strings.HasPrefix(path, "/networks/"):
		t.dismiss(clientOf(r), conn)
	case get && strings.HasPrefix(path, "/distribution/"):
		from := clientOf(r)
		for _, s := range t.find(func(s *session) bool { return s.client == from && (s.conn == nil || s.conn == conn) }) {
			defer t.enter(s, func() { s.complete = s.complete && s.conn == nil })()
		}
	case r.Method == http.MethodPost && writes.MatchString(path):
		return t.write(w, r, conn)
	}
	return t.Route(w, r)
}

func (t *sessions) locked(fn func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	fn()
}

func (t *sessions) find(match func(*session) bool) (found []*session) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.all {
		if match(s) {
			found = append(found, s)
		}
	}
	return found
}

// enter makes a change to a session, and counts a request as in flight until leave is called.
func (t *sessions) enter(s *session, change func()) (leave func()) {
	t.locked(func() { s.inFlight++; change() })
	return func() { t.locked(func() { s.inFlight, s.active = s.inFlight-1, time.Now() }) }
}

// begin starts a session if a request lists the networks of a stack.
func (t *sessions) begin(r *http.Request, conn net.Conn) (err error) {
	filters, _ := wire.DecodeFilters(r.URL.Query().Get("filters")) // the handler reports errors
	stack, found := strings.CutPrefix(strings.Join(filters["label"], ","), store.StackLabel+"=")
	if _, manager := t.Node.Manager(); !found || stack == "" || len(stack) > maxName || !manager {
		return nil
	}
	if u := access.UserOf(r.Context()); !u.Role.Includes(access.Deployer) || !u.Covers(stack) {
		return nil
	}
	s := &session{sessionKey: sessionKey{clientOf(r), stack}, conn: conn, written: time.Now()}
	var previous *session
	t.locked(func() {
		if err = t.makeRoom(s.sessionKey); err == nil {
			previous, t.all[s.sessionKey] = t.all[s.sessionKey], s
			time.AfterFunc(checkEvery, func() { t.check(s) })
		}
	})
	if previous != nil {
		t.close(previous)
	}
	return err
}

// dismiss ends those sessions of a client that are not at work. One with another connection may belong to another process, and is confined.
func (t *sessions) dismiss(from client, conn net.Conn) {
	t.locked(func() {
		for key, s := range t.all {
			switch {
			case s.client != from || !s.idle():
			case s.conn == conn || s.conn == nil:
				delete(t.all, key)
			default:
				s.confined = true
			}
		}
	})
}

// write handles a request that creates or updates an object, within a deploy if its stack has a session.
func (t *sessions) write(w http.ResponseWriter, r *http.Request, conn net.Conn) error {
	from := clientOf(r)
	if len(t.find(func(s *session) bool { return s.client == from })) == 0 {
		return t.Route(w, r)
	}
	body, err := wire.ReadBody(w, r)
	if err != nil {
		return err
	}
	r = wire.WithBody(r, body)
	var object swarm.Annotations
	_ = json.Unmarshal(body, &object) // the handler reports errors
	var s *session
	t.locked(func() {
		if s = t.all[sessionKey{from, object.Labels[store.StackLabel]}]; s != nil && s.confined && s.idle() && s.conn != conn {
			s = nil
		}
	})
	if s == nil {
		return t.Route(w, r)
	}
	defer t.enter(s, func() {
		if s.complete, s.written = false, time.Now(); s.conn != conn {
			s.conn = nil
		}
	})()
	err = member.OnManager(t.Node, func(_ http.ResponseWriter, opening *http.Request, c member.Control) error {
		r = r.WithContext(member.WithControl(r.Context(), c))
		return t.open(opening, c, s)
	})(w, r)
	if err == nil {
		err = t.Route(w, r)
	}
	t.locked(func() {
		s.complete = err == nil && strings.HasPrefix(r.URL.Path, "/services/")
		if s.complete && len(s.sent) < limits.Services && len(object.Name) <= maxName && !slices.Contains(s.sent, object.Name) {
			s.sent = append(s.sent, object.Name)
		}
	})
	return err
}

// open makes sure that a session has an open deploy.
func (t *sessions) open(r *http.Request, c member.Control, s *session) error {
	var id string
	if t.locked(func() { id = s.deploy }); bookOf(c).IsOpen(id) {
		return nil
	}
	awaitClosed(r.Context(), c, s.stack) // the previous deploy should not record the changes of this one
	d := t.newDeploy(r, c, s.stack)
	t.locked(func() {
		if s.deploy == id { // unless a parallel request was faster
			s.deploy = d.ID
		}
		d.ID = cmp.Or(s.deploy, d.ID)
	})
	return bookOf(c).Open(r.Context(), d)
}

// finish changes and ends the sessions that have written through a connection, and through no other.
func (t *sessions) finish(conn net.Conn, change func(*session)) {
	for _, s := range t.find(func(s *session) bool { return s.conn == conn && s.deploy != "" }) {
		t.locked(func() { change(s) })
		t.end(s)
	}
}

// check renews or closes the deploy of a session, and repeats that until the session ends.
func (t *sessions) check(s *session) {
	var now session
	var ended bool
	t.locked(func() { now, ended = *s, t.all[s.sessionKey] != s })
	switch {
	case ended, time.Since(now.written) > sessionLife:
		t.end(s)
		return
	case now.inFlight == 0 && time.Since(now.active) >= idleTime:
		t.close(s)
	default:
		t.record(now, func(ctx context.Context, b history.Book) error { return b.Renew(ctx, now.deploy) })
	}
	time.AfterFunc(checkEvery, func() { t.check(s) })
}

func (t *sessions) end(s *session) {
	t.locked(func() {
		if t.all[s.sessionKey] == s {
			delete(t.all, s.sessionKey)
		}
	})
	t.close(s)
}

func (t *sessions) close(s *session) {
	var was session
	t.locked(func() { was, s.deploy = *s, "" })
	t.record(was, func(ctx context.Context, b history.Book) error {
		return b.Close(ctx, was.deploy, was.complete && !b.LacksMigration(was.sent))
	})
}

// record changes the open deploy of a session, if it has one. It retries for as long as the leader would keep the deploy open.
func (t *sessions) record(s session, change func(context.Context, history.Book) error) {
	ctx, cancel := context.WithTimeout(context.Background(), history.Lease)
	defer cancel()
	for s.deploy != "" && ctx.Err() == nil {
		c, manager := t.Node.Manager()
		if !manager {
			return
		}
		err := change(ctx, bookOf(c))
		if err == nil {
			return
		}
		t.Log.Warn("recording a deploy failed", "stack", s.stack, "error", err)
		tick.Sleep(ctx, checkEvery)
	}
}
