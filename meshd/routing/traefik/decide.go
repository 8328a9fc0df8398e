package traefik

import (
	"maps"
	"slices"

	"github.com/meshd/meshd/orchestrator/label"
)

// onlyRedirects reports whether the router sends all its requests to HTTPS, as the proxy does by default.
func (r *router) onlyRedirects() bool { return r.toHTTPS && !r.https }

// decide returns what serves a place. A route has the same settings for HTTP and HTTPS. If the routers differ, HTTP is redirected.
func decide(p place, routers []*router) area {
	secure := first(p, routers, func(r *router) bool { return r.https })
	plain := first(p, routers, func(r *router) bool { return r.http })
	if len(plain) == 0 || plain[0].toHTTPS {
		return serve(p, secure)
	}
	overHTTP, a := serve(p, plain), serve(p, secure)
	switch {
	case len(secure) == 0:
		a = overHTTP
		a.settings[label.HTTPTLS] = "off"
	case secure[0].http && !slices.Contains(plain, secure[0]) && overHTTP.settings.guarded() && !a.settings.guarded():
		a = overHTTP // Traefik may have no HTTPS at all, and then nobody gets past this router
	case slices.Equal(a.services, overHTTP.services) && a.strip == overHTTP.strip && maps.Equal(a.settings, overHTTP.settings):
		if a.settings[label.HTTPUsers] == "" && a.settings[label.HTTPForwardAuth] == "" { // logins stay encrypted
			a.settings[label.HTTPTLS] = "optional"
		}
	case secure[0].http && overHTTP.settings.guarded() && overHTTP.settings.guards() != a.settings.guards():
		plain[0].owner.report("router %q is closed at %s%s: HTTP and HTTPS have different restrictions", plain[0].name, p.host, p.path)
		a = blocked(p, plain[0])
	case plain[0].closed == nil && secure[0].closed == nil && plain[0].backend != secure[0].backend:
		plain[0].owner.report("router %q is not served at %s%s: HTTP is redirected to router %q", plain[0].name, p.host, p.path, secure[0].name)
	}
	return a
}

// first returns the routers with the highest priority among those that listen and may match a place.
func first(p place, routers []*router, listens func(*router) bool) (out []*router) {
	for _, r := range routers {
		if len(out) > 0 && r.priority < out[0].priority {
			break
		}
		if listens(r) && r.matches(p) != never {
			out = append(out, r)
		}
	}
	// Traefik promises no order for equal priorities. Restrictions come first here, and then the longer rule.
	rank := func(r *router) int {
		if r.closed != nil || r.matches(p) != always || r.settings.guarded() {
			return maxRule + len(r.text)
		}
		return len(r.text)
	}
	slices.SortStableFunc(out, func(a, b *router) int { return rank(b) - rank(a) })
	return out
}

// serve returns the area for the first of routers with equal priority.
func serve(p place, routers []*router) area {
	if len(routers) == 0 {
		return area{place: p}
	}
	r := routers[0]
	r.chosen = true
	if r.closed != nil {
		return blocked(p, r)
	}
	if r.matches(p) != always {
		r.owner.report("router %q is closed: %s", r.name, r.doubt)
		return blocked(p, r)
	}
	a := area{place: p, router: r, settings: maps.Clone(r.settings), services: []*source{r.backend}}
	if i := slices.IndexFunc(r.strips, func(prefix string) bool { return prefixPlace(prefix).covers(p) }); i >= 0 {
		a.strip = r.strips[i]
	}
	for _, o := range routers[1:] {
		switch {
		case o.closed != nil || o.text != r.text || !maps.Equal(o.settings, r.settings):
		case slices.Contains(a.services, o.backend):
			o.chosen = true
		case o.service == r.service && r.service != "": // Traefik joins the tasks of services with the same name
			o.chosen, a.services, a.settings[label.HTTPWeight] = true, append(a.services, o.backend), "1"
		}
	}
	return a
}

func blocked(p place, r *router) area {
	return area{place: p, router: r, settings: settings{label.HTTPBlock: "true"}, services: []*source{r.owner}}
}
