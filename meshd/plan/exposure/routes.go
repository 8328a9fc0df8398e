// Package exposure finds HTTP routes and published ports through which clients can bypass the access restrictions in a service's labels.
//
// A [Bypass] is an open path to a port that another path restricts. A [MixedRoute] is shared by services with different restrictions. The
// API rejects specs that add either, and the list of problems shows those that already exist.
package exposure

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/meshd/routing/traefik"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// MixedRoute is a route that services share by weight, although they differ in a label that limits access.
type MixedRoute struct {
	Route, Label string
	Services     []string
}

// String explains the conflict to users.
func (m MixedRoute) String() string {
	return fmt.Sprintf("services %s share %s but differ in %s, so a client that one refuses can get through to another", strings.Join(m.Services, " and "), m.Route, m.Label)
}

// MixedRoutes returns those that nodes serve now.
func MixedRoutes(v *store.View) []MixedRoute {
	labels := map[string]map[string]string{}
	for _, s := range v.Services() {
		labels[s.Spec.Name] = s.Active().Labels
	}
	return mixed(labels)
}

// PlannedMixed returns the mixed routes of the newest versions, and of next unless that is nil.
func PlannedMixed(v *store.View, next *swarm.ServiceSpec) []MixedRoute {
	labels := map[string]map[string]string{}
	for _, s := range v.Services() {
		if labels[s.Spec.Name] = s.Spec.Labels; next == nil {
			next = &s.Spec // with any spec, Translate takes the newest versions
		}
	}
	if next != nil {
		labels[next.Name] = next.Labels
	}
	for name, r := range traefik.ForService(v, next) {
		labels[name] = r.Labels
	}
	return mixed(labels)
}

// mixed takes the labels of all services, by name.
func mixed(labels map[string]map[string]string) (out []MixedRoute) {
	var services []routing.Service
	for name, l := range labels {
		if Weighted(l) {
			services = append(services, routing.Service{ID: name, Name: name, Stack: l[store.StackLabel], Labels: plan.HTTPLabels(l)})
		}
	}
	for p := range route.NewTable(services).Places() {
		var names []string
		first, differ := guards(p.Targets[0], labels), map[string]bool{}
		for _, t := range p.Targets {
			names = append(names, t.Service.Name)
			for key, value := range guards(t, labels) {
				if value != first[key] && p.Redirect == "" {
					differ[key] = true
				}
			}
		}
		for _, key := range slices.Sorted(maps.Keys(differ)) {
			out = append(out, MixedRoute{p.Host + p.Path, key, names})
		}
	}
	return out
}

// Weighted reports whether the labels of a service may share a route with others.
func Weighted(labels map[string]string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(labels)), func(key string) bool {
		return strings.HasPrefix(key, label.HTTP+".") && strings.HasSuffix(key, ".weight")
	})
}

// guards returns the guards of a route, with the full name of its authentication server.
func guards(t route.Target, services map[string]map[string]string) map[string]string {
	r := *t.Route
	if parts := strings.FieldsFunc(r.ForwardAuth, func(c rune) bool { return c == ':' || c == '/' }); len(parts) > 0 {
		name := strings.TrimPrefix(parts[min(1, len(parts)-1)], "tasks.") // all of it, or the host of a URL
		if own := t.Service.Stack + "_" + name; services[own] != nil {    // the proxy prefers the server of the same stack
			r.ForwardAuth = strings.Replace(r.ForwardAuth, name, own, 1)
		}
	}
	return r.Guards()
}
