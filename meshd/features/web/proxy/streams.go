package proxy

import (
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// admission is what a request was admitted with.
type admission struct {
	request    *http.Request
	start      time.Time
	client     netip.Addr
	host, user string
	target     *target
	lookalikes []*target
	upgrade    bool
}

func (x *exchange) admission() *admission {
	return &admission{x.request, x.start, x.client, x.host, x.user, x.target, x.lookalikes, x.upgrade}
}

// successors returns the targets that may continue the request. Its route may have got another name, or another service. A wider route of
// another service does not keep a removed one alive.
func (a *admission) successors(v *view) []*target {
	at, was := v.places[v.table.Match(a.host, a.request.URL.Path)], a.target
	if at == nil {
		return nil
	}
	if now := v.targets[was.key]; now != nil && now.Path == was.Path && now.Match == was.Match && slices.Equal(now.Hosts, was.Hosts) {
		return at.targets
	}
	return slices.DeleteFunc(slices.Clone(at.targets), func(t *target) bool {
		return t.service.ID != was.service.ID && (t.Path != was.Path || t.Match != was.Match || !slices.Contains(was.Hosts, at.Host))
	})
}

// valid reports whether a view still admits the request.
func (a *admission) valid(v *view) bool {
	if !slices.ContainsFunc(a.successors(v), func(t *target) bool { return a.passes(v, t) }) {
		return false
	}
	path := a.request.URL.Path
	for _, p := range v.table.Lookalikes(a.host, path, v.table.Match(a.host, path)) {
		t, as := v.places[p].targets[0], *a
		if i := slices.IndexFunc(a.lookalikes, func(was *target) bool { return was.key == t.key }); i >= 0 {
			as.target = a.lookalikes[i]
		}
		if !as.passes(v, t) {
			return false
		}
	}
	return true
}

// passes reports whether the request meets the restrictions of a target in a view.
func (a *admission) passes(v *view, t *target) bool {
	was := a.target
	// An address that leaves the node ends nothing, because a floating address takes its connections along.
	same := t.Publish == was.Publish && !was.tunnel.Contains(a.client)
	at := v.places[v.table.Match(a.host, a.request.URL.Path)]
	return t == was || !t.Block && t.allowed(at, a.client) && (same || t.published(a.request)) &&
		(t.ForwardAuth == "" || t.ForwardAuth == was.ForwardAuth) && a.validLogin(v, t) && a.validCertificate(v, t)
}

func (a *admission) validLogin(v *view, t *target) bool {
	if t.Auth != "" && v.state.Secrets[t.Auth] == nil { // meshd is fetching it, as after each restart
		return a.target.users != nil
	}
	return t.Auth == "" && len(t.Users) == 0 || t.users != nil && a.target.users != nil && t.users.SamePassword(a.target.users, a.user)
}

func (a *admission) validCertificate(v *view, t *target) bool {
	if t.clientCA == nil {
		return t.ClientCA == "" || v.state.Secrets[t.ClientCA] == nil && a.target.clientCA != nil
	}
	return t.clientCA == a.target.clientCA || a.request.TLS != nil && t.clientCA.Admits(a.request.TLS.PeerCertificates, a.start)
}

// streams has the requests that may last, such as WebSockets and downloads, with the functions that end them.
type streams struct {
	mu   sync.Mutex
	open map[*admission]func()
}

// watchAdmission calls abort if the request loses its admission before release is called.
func (x *exchange) watchAdmission(abort func()) (release func()) {
	if x.call != nil { // the kernel judges its connection
		return func() {}
	}
	s, a := &x.proxy.streams, x.admission()
	s.mu.Lock()
	s.open[a] = abort
	if v := x.proxy.view.Load(); v.targets[a.target.key] != a.target {
		s.check(a, v)
	}
	s.mu.Unlock()
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.open, a)
	}
}

// review ends the streams that a view does not admit.
func (s *streams) review(v *view) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for a := range s.open {
		s.check(a, v)
	}
}

// check ends a stream that a view does not admit. An ordinary request gets time to finish if its route is just gone. The caller holds s.mu.
func (s *streams) check(a *admission, v *view) {
	const grace = 2 * time.Second
	if len(a.successors(v)) == 0 && !a.upgrade {
		time.AfterFunc(grace, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			if abort := s.open[a]; abort != nil {
				abort()
			}
		})
	} else if !a.valid(v) {
		s.open[a]()
	}
}
