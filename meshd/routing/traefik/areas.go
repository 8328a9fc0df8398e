package traefik

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/orchestrator/label"
)

// area is a place with the route that serves it.
type area struct {
	place
	router   *router
	settings settings
	services []*source // several share the requests; none means that no router matches
	strip    string    // the prefix that is removed
}

// assignAreas divides all hosts into areas, and gives them to the services.
func assignAreas(all []*source) {
	native := map[place]*source{}
	for _, s := range all {
		for _, r := range s.native {
			for _, h := range slices.Concat(r.Hosts, r.Redirects) {
				native[place{h, r.Path, r.Match}] = s
			}
		}
	}
	hosts := routersByHost(all)
	for _, host := range sorted(hosts) {
		for _, a := range divide(host, hosts[host]) {
			for _, s := range a.services {
				if other := native[a.place]; other != nil {
					s.report("%s%s is served by the labels %s of service %s instead", host, a.path, label.HTTP, other.name)
				} else {
					s.areas = append(s.areas, a)
				}
			}
		}
	}
	for _, s := range all {
		for _, r := range s.routers {
			if !r.chosen && r.closed == nil && !r.onlyRedirects() {
				s.report("router %q gets no requests, because other routers come first; see its priority", r.name)
			}
		}
	}
}

// routersByHost returns the routers that may match each host, by falling priority and then by age.
func routersByHost(all []*source) map[string][]*router {
	named := map[*source][]string{}
	out := map[string][]*router{route.AnyHost: nil}
	var routers []*router
	for _, s := range all {
		for _, r := range s.routers {
			routers, named[s] = append(routers, r), append(named[s], r.hosts...)
		}
		for _, r := range s.native {
			if len(s.routers) > 0 {
				named[s] = append(named[s], r.Hosts...)
			}
		}
		for _, h := range named[s] {
			out[h] = nil
		}
	}
	slices.SortStableFunc(routers, func(a, b *router) int { return cmp.Compare(b.priority, a.priority) })
	every := sorted(out)
	for _, r := range routers {
		hosts := r.hosts
		switch general := r.reaches(route.AnyHost); {
		case general && r.foreign:
			hosts = named[r.owner]
		case general || slices.ContainsFunc(hosts, func(h string) bool { return h[0] == '*' }):
			hosts = every
		}
		for _, h := range hosts {
			if !slices.Contains(out[h], r) && (r.reaches(h) || r.reaches(route.Wildcard(h))) {
				out[h] = append(out[h], r)
			}
		}
	}
	return out
}

// reaches reports whether the rule may match any request for a host.
func (r *rule) reaches(host string) bool {
	return r.matches(place{host: host}) != never ||
		slices.ContainsFunc(r.paths, func(p place) bool { return r.matches(place{host, p.path, p.match}) != never })
}

// divide returns the areas of a host, wider ones first. It omits those that are served like the area around them.
func divide(host string, routers []*router) (out []area) {
	places := []place{{}}
	for _, r := range routers {
		places = append(places, r.paths...)
	}
	slices.SortFunc(places, func(a, b place) int { return cmp.Or(cmp.Compare(a.path, b.path), cmp.Compare(b.match, a.match)) })
	for _, p := range slices.Compact(places) {
		p.host = host
		a, outer := decide(p, routers), around(out, p)
		if a.services == nil { // a rule may exclude the place, and the proxy would fall back to a shorter path or to the wildcard
			a.services = outer.services
			if wide := (place{route.Wildcard(host), p.path, p.match}); a.services == nil && host[0] != '*' {
				a.services = excluding(wide, routers)
			}
			a.services, a.settings = a.services[:min(len(a.services), 1)], settings{label.HTTPBlock: "true", label.HTTPTLS: "off"}
		}
		switch {
		case a.services == nil:
		case host == route.AnyHost && p.path == "" && a.settings[label.HTTPBlock] != "" && a.settings[label.HTTPRedirectRegex] == "":
		case a.router != outer.router || a.strip != outer.strip || !slices.Equal(a.services, outer.services) || !maps.Equal(a.settings, outer.settings):
			out = append(out, a)
		}
	}
	for i := range out {
		out[i].addStrip()
	}
	return out
}

// excluding returns the service of a router that matches the place of a wildcard, or nil if there is none.
func excluding(wide place, routers []*router) []*source {
	for _, r := range routers {
		if !r.onlyRedirects() && r.matches(wide) == always {
			return []*source{r.owner}
		}
	}
	return nil
}

// around returns the narrowest of the areas that cover p, or the zero area.
func around(areas []area, p place) area {
	for _, a := range slices.Backward(areas) {
		if a.covers(p) {
			return a
		}
	}
	return area{}
}

// addStrip adds the settings that remove the area's prefix.
func (a *area) addStrip() {
	switch a.strip {
	case "", "/":
	case a.path:
		a.settings[label.HTTPStrip] = "true"
	default:
		a.settings[label.HTTPRewrite] = strings.TrimSpace(`^\Q` + a.strip + `\E/? /` + "\n" + a.settings[label.HTTPRewrite])
		a.settings[label.HTTPRequestHeader+".x-forwarded-prefix"] = a.strip
	}
}
