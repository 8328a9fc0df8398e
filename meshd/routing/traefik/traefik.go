// Package traefik translates the Traefik labels of services into meshd's own routing labels.
//
// [Translate] translates the labels of all services together. The translated routes are stored in the service specs, where nodes read them.
// On the leader, [Loop] keeps them up to date.
//
// Traefik tries its routers in order of priority, while meshd's proxy chooses the longest matching path. The translation therefore divides
// each host into the areas that the rules can distinguish, and assigns each area to the router that Traefik would choose. If a router has a
// label that is not known to mean the same in meshd, the router fails closed. It keeps its areas, and blocks their requests.
//
// After the translation is turned off, a service keeps its translated routes until its next stack deploy.
package traefik

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/orchestrator/label"
)

// The values of label.Traefik.
const (
	Off = "off" // only services that already have translated routes
	On  = "on"  // services with traefik.enable=true
	All = "all" // also those without that label, as with Traefik's exposedByDefault
)

// Config holds what a translation needs to know of the swarm.
type Config struct {
	Mode string // Off, On or All
}

// Service is a service of the swarm.
type Service struct {
	Name   string
	Labels map[string]string
}

// Result is the translation for one service.
type Result struct {
	// Labels are all labels of the service. Routes of earlier translations are replaced.
	Labels   map[string]string
	Problems []string
}

// source is a service during a translation.
type source struct {
	Result
	name    string
	options options
	native  []route.Route // the routes of its own labels
	routers []*router
	areas   []area
}

func (s *source) report(format string, args ...any) {
	if text := "labels for Traefik: " + fmt.Sprintf(format, args...); !slices.Contains(s.Problems, text) {
		s.Problems = append(s.Problems, text)
	}
}

// Concerns reports whether a service has labels for Traefik or translated routes.
func Concerns(labels map[string]string) bool {
	for l := range labels {
		if strings.HasPrefix(strings.ToLower(l), "traefik.") || strings.HasPrefix(l, label.Translated) {
			return true
		}
	}
	return false
}

// Translate returns the results by service name. services must be sorted by age, the oldest first.
func Translate(services []Service, cfg Config) map[string]Result {
	var all, routed []*source
	for _, in := range services {
		s := &source{name: in.Name, options: readOptions(in.Labels), Result: Result{Labels: in.Labels}}
		if own := label.WithoutTranslated(in.Labels); cfg.Mode != Off || len(own) < len(in.Labels) && len(s.options) > 0 {
			s.Labels, routed = own, append(routed, s)
		}
		s.native, _ = route.Parse(s.Labels) // the API reports invalid labels
		if on, err := strconv.ParseBool(s.options["enable"]); err == nil && !on {
			s.options = nil
		}
		all = append(all, s)
	}
	for _, s := range routed {
		s.convertV1()
	}
	shared := catalog{define(all, "http.middlewares"), define(routed, "http.services")}
	qualifyAuthServers(shared.middlewares, all)
	for _, s := range routed {
		s.readRouters(shared, cfg.Mode)
	}
	assignAreas(all)
	out := map[string]Result{}
	for _, s := range all {
		s.writeRoutes()
		out[s.name] = s.Result
	}
	return out
}

// settings are the labels of a route, without the route's name.
type settings map[string]string

// addTo adds the settings to labels as the translated route with the number n.
func (s settings) addTo(labels map[string]string, n int) {
	for l, v := range s {
		labels[label.Translated+strconv.Itoa(n)+strings.TrimPrefix(l, label.HTTP)] = v
	}
}

// guards returns the settings that restrict access.
func (s settings) guards() [4]string {
	return [...]string{s[label.HTTPBlock], s[label.HTTPAllow], s[label.HTTPUsers], s[label.HTTPForwardAuth]}
}

func (s settings) guarded() bool { return s.guards() != [4]string{} }

// nobody is a list of networks without any client.
const nobody = "0.0.0.0/32"

// writeRoutes adds the service's areas to its labels.
func (s *source) writeRoutes() {
	if len(s.areas) == 0 {
		return
	}
	labels := s.withRoutes()
	if _, err := route.Parse(labels); err != nil { // the proxy would omit a route, and a wider one would get its requests
		s.report("all routers are closed, because they conflict with the service's other labels: %v", err)
		for i := range s.areas {
			s.areas[i].settings = settings{label.HTTPAllow: nobody, label.HTTPWWW: ""}
		}
		labels = s.withRoutes()
	}
	s.Labels = labels
}

// withRoutes returns the service's labels with a route for each group of areas that differ only in the host.
func (s *source) withRoutes() map[string]string {
	var routes []settings
	groups := map[string]settings{}
	for _, a := range s.areas {
		r := maps.Clone(a.settings)
		r[label.HTTPPath] = a.path
		if a.match != route.Segments {
			r[label.HTTPMatch] = a.match
		}
		key := fmt.Sprintf("%q", r)
		if g := groups[key]; g != nil && strings.Count(g[label.HTTPHost], ",")+1 < route.MaxHosts {
			g[label.HTTPHost] += "," + a.host
			continue
		}
		r[label.HTTPHost] = a.host
		groups[key], routes = r, append(routes, r)
	}
	labels := maps.Clone(s.Labels)
	for i, r := range routes {
		r.addTo(labels, i+1)
	}
	return labels
}
