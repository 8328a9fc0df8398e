package allow

import (
	"cmp"
	"net/url"
	"reflect"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

func covers(hosts []string, host string) bool {
	return slices.Contains(hosts, host) || slices.Contains(hosts, route.Wildcard(host))
}

func hostsOverlap(hosts []string, host string) bool {
	return covers(hosts, host) || slices.ContainsFunc(hosts, func(h string) bool { return route.Wildcard(h) == host })
}

func routesOf(specs ...*swarm.ServiceSpec) (all []route.Route, hosts []string) {
	for _, s := range specs {
		if label.AsksHTTP(s.Labels) {
			routes, _ := route.Parse(s.Labels) // the proxy omits the same invalid routes
			all = append(all, routes...)
		}
	}
	for _, r := range all {
		hosts = append(append(hosts, r.Hosts...), r.Redirects...)
	}
	return all, hosts
}

func (c *check) hosts(hosts []string) {
	for _, h := range hosts {
		if !covers(c.granted.Hosts, h) {
			c.ungranted("label "+label.HTTPHost, "host", h)
		}
	}
}

func (c *check) routes(s *swarm.ServiceSpec) {
	routes, hosts := routesOf(s)
	before, _ := routesOf(c.before)
	c.hosts(hosts)
	if len(routes) == 0 || reflect.DeepEqual(routes, before) {
		return
	}
	for _, r := range routes {
		for key, name := range references(r) {
			if name != "" && !slices.ContainsFunc(before, func(o route.Route) bool { return references(o)[key] == name }) && !c.hasReference(key, name) {
				c.refuse("label %s: %.80q not found in stack %s: use the full name of one of its own, or let an admin set the label", key, name, c.stack)
			}
		}
	}
	for _, o := range c.v.Services() { // an admin may have used a host name since it was granted
		if o.ID == c.service.ID || c.owns(o) {
			continue
		}
		theirs, used := routesOf(o.PossibleSpecs()...)
		for _, h := range hosts {
			if covers(c.granted.Hosts, h) && hostsOverlap(used, h) {
				c.forAdmins("label %s: %s, which a service outside of the stack uses,", label.HTTPHost, h)
			}
		}
		if slices.ContainsFunc(theirs, func(r route.Route) bool { return c.answers(routes, o, r) && !c.answers(before, o, r) }) {
			c.refuse("label %s: routes outside of the stack would ask this service about logins: give it another name", label.HTTPAuthServer)
		}
	}
}

// references returns the secrets and the service that a route names, by label.
func references(r route.Route) map[string]string {
	return map[string]string{
		label.HTTPCertificate: r.Certificate, label.HTTPAuth: r.Auth, label.HTTPClientCA: r.ClientCA, label.HTTPTaskCA: r.TaskTLS.CA,
		label.HTTPDNS: r.DNS, label.HTTPForwardAuth: r.ForwardAuth,
	}
}

func (c *check) hasReference(key, name string) bool {
	if key != label.HTTPForwardAuth {
		return slices.ContainsFunc(c.v.Secrets(), func(o *store.Secret) bool { return o.Spec.Name == name && c.owns(o) })
	}
	if s := cmp.Or(c.v.ServiceByName(c.stack+"_"+name), c.v.ServiceByName(name)); s != nil {
		return c.owns(s)
	}
	return strings.HasPrefix(name, c.stack+"_") && !strings.Contains(name, ":") // the same deploy may create it later
}

// answers reports whether the proxy could take the service, with these routes, for the authentication server that a route of another
// service names without a stack.
func (c *check) answers(routes []route.Route, asking *store.Service, r route.Route) bool {
	name, fits := r.ForwardAuth, slices.ContainsFunc(routes, func(own route.Route) bool { return own.AuthServer != "" })
	if u, err := url.Parse(name); err == nil && u.Host != "" {
		name, fits = strings.TrimPrefix(u.Hostname(), "tasks."), len(routes) > 0
	}
	if !fits || c.service.Spec.Name != c.stack+"_"+name {
		return false
	}
	nearer := cmp.Or(c.v.ServiceByName(asking.Stack()+"_"+name), c.v.ServiceByName(name))
	return nearer == nil || !label.AsksHTTP(nearer.Spec.Labels)
}
