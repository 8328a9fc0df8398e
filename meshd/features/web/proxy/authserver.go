package proxy

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/orchestrator/label"
)

// authServer is where a route asks whether a request may pass.
type authServer struct {
	url     *url.URL
	host    string            // for the Host header
	target  *target           // nil for a server outside the swarm
	headers route.HeaderNames // copied from its response to the request
}

// wellKnownIdentity are the headers in which Authelia, Authentik and oauth2-proxy name the user. An application may trust them even
// if the labels do not list them.
var wellKnownIdentity = route.HeaderNames{"Remote-User", "Remote-Groups", "Remote-Name", "Remote-Email", "X-Authentik-*", "X-Auth-Request-*"}

// addAuthServers finds the authentication servers of all routes, and decides which headers of clients are removed.
func (v *view) addAuthServers(before *view) {
	identity := map[string]route.HeaderNames{} // by service
	for _, of := range v.table.Targets() {
		if of.Route.ForwardAuth == "" {
			continue
		}
		t := v.target(of, before)
		var err error
		if t.auth, err = v.findAuthServer(of, before); err != nil {
			v.fail(t, fmt.Errorf("label %s=%s: %w", label.HTTPForwardAuth, t.ForwardAuth, err))
			t.auth = &authServer{}
			if earlier := before.targets[t.key]; earlier != nil && earlier.auth != nil {
				t.auth.headers = earlier.auth.headers // the service's other routes are still served
			}
		}
		if len(t.ForwardAuthHeaders) > 0 {
			t.auth.headers = t.ForwardAuthHeaders
		}
		identity[t.service.ID] = slices.Concat(identity[t.service.ID], wellKnownIdentity, t.auth.headers)
	}
	// An application trusts these headers on all its routes, also on those without a login. But it verifies credentials itself.
	for _, t := range v.targets {
		t.untrusted = slices.DeleteFunc(slices.Clone(identity[t.service.ID]), func(name string) bool {
			return (name == "Authorization" || name == "Cookie") && (t.auth == nil || !t.auth.headers.Has(name))
		})
	}
}

// findAuthServer returns the server that a route names: by the name of a service, or by a URL. The host of the URL is a service, a host
// name of a route, or a machine outside the swarm.
func (v *view) findAuthServer(of route.Target, before *view) (*authServer, error) {
	name := of.Route.ForwardAuth
	if !strings.Contains(name, "://") {
		server, err := v.findRoute(name, of.Service, "the label "+label.HTTPAuthServer, func(t route.Target) bool { return t.Route.AuthServer != "" })
		if err != nil {
			return nil, err
		}
		u, _ := url.ParseRequestURI(server.Route.AuthServer) // route.Parse has checked both URLs
		return inSwarm(v.target(server, before), name, u), nil
	}
	u, _ := url.Parse(name)
	name = strings.TrimPrefix(u.Hostname(), "tasks.")
	if !strings.ContainsAny(name, ".:") && name != "localhost" {
		port := cmp.Or(u.Port(), map[string]string{route.HTTP: "80", route.HTTPS: "443"}[u.Scheme])
		server, err := v.findRoute(name, of.Service, "a route for "+u.Scheme+" to port "+port, func(t route.Target) bool {
			return leadsTo(t, port) && (t.Route.Protocol == route.HTTPS) == (u.Scheme == route.HTTPS)
		})
		if err != nil {
			return nil, err
		}
		return inSwarm(v.target(server, before), u.Host, u), nil
	}
	u.Path = cmp.Or(u.Path, "/")
	at := v.places[v.table.Match(hostOf(u.Host), u.Path)]
	if at == nil || at.Host != hostOf(u.Host) || u.Port() != "" {
		return &authServer{url: u, host: u.Host}, nil
	}
	t := at.targets[0]
	path, ok := t.taskURL(u)
	if !ok || t.ForwardAuth != "" || !t.Forwards() {
		return nil, fmt.Errorf("the URL points to a route of %s that is protected or redirected itself: name the server by its service", t.service.Name)
	}
	return inSwarm(t, u.Host, path), nil
}

func inSwarm(t *target, host string, u *url.URL) *authServer {
	u.Scheme, u.Host = "http", "task"
	return &authServer{url: u, host: host, target: t, headers: t.ForwardAuthHeaders}
}

// leadsTo reports whether a route forwards to a port. Without tasks, the default port is unknown and may be any.
func leadsTo(t route.Target, port string) bool {
	if t.Route.Port != 0 {
		return strconv.Itoa(int(t.Route.Port)) == port
	}
	return !slices.ContainsFunc(t.Service.Tasks, func(task routing.Task) bool { return strconv.Itoa(int(task.Port)) != port })
}

// findRoute returns the first route that fits, of the service with a name. The name may lack the stack if that is the stack of the
// asking service, or if only one stack has such a service. need describes fits for the error.
func (v *view) findRoute(name string, asking *routing.Service, need string, fits func(route.Target) bool) (route.Target, error) {
	short := func(s *routing.Service) bool { return strings.HasSuffix(s.Name, name) && s.Name == s.Stack+"_"+name }
	open := !slices.Contains(asking.OwnAuth, name)
	for _, named := range []func(*routing.Service) bool{
		func(s *routing.Service) bool { return s.Stack == asking.Stack && short(s) },
		func(s *routing.Service) bool { return s.Name == name && (open || s.Stack == asking.Stack) },
		func(s *routing.Service) bool { return short(s) && open && !s.FullName },
	} {
		var found route.Target
		for _, t := range v.table.Targets() {
			if t.Service == found.Service || !named(t.Service) || !t.Route.Forwards() || !fits(t) {
				continue
			}
			if found.Service != nil {
				return found, fmt.Errorf("%s may be %s or %s: use the full name", name, found.Service.Name, t.Service.Name)
			}
			found = t
		}
		if found.Service != nil {
			return found, nil
		}
		if slices.ContainsFunc(v.state.Services, func(s routing.Service) bool { return named(&s) }) {
			break // a mistake in its labels must not admit the users of another stack's server
		}
	}
	return route.Target{}, fmt.Errorf("there is no service %s with %s", name, need)
}
