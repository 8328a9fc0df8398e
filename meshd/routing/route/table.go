package route

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/orchestrator/label"
)

// Table holds the routes of all services. It is immutable, and so safe for concurrent use.
type Table struct {
	hosts    map[string]*site // by host name or wildcard
	targets  []Target
	problems []Problem
}

// site holds the routes of one host name.
type site struct {
	all           []*Place
	places, exact map[string]*Place // those that match by Segments and Exact, by path
	prefixes      map[string]*Place // those that match by Prefix, which few sites have
	guarded       []guarded         // those that have a restriction
	longest       int               // the length of the longest path
}

// Place is a host and path prefix, with the targets that serve it.
type Place struct {
	Host, Path string
	Match      string // as in Route
	// Redirect is the host to which requests are redirected, or empty.
	Redirect string
	// Targets has one element, or several services that share the place by weight.
	Targets []Target
}

// Target is a route of a service.
type Target struct {
	Service *routing.Service
	Route   *Route
}

// Problem describes why a service, or one of its routes, is not served.
type Problem = routing.Problem

// NewTable returns the table of all routes. If two services claim the same host and path, the older one wins, then the one with
// the smaller ID.
func NewTable(services []routing.Service) *Table {
	t := &Table{hosts: map[string]*site{}}
	order := make([]*routing.Service, len(services))
	for i := range services {
		order[i] = &services[i]
	}
	slices.SortFunc(order, func(a, b *routing.Service) int {
		return cmp.Or(a.Created.Compare(b.Created), strings.Compare(a.ID, b.ID))
	})
	for _, s := range order {
		if l := laterSetting(s); l != "" { // it may be a new kind of login
			t.report(s, "this node does not serve it, because its meshd does not know the label "+l+": upgrade it")
			continue
		}
		routes, err := Parse(s.Labels)
		if err != nil {
			t.report(s, err.Error())
		}
		for i := range routes {
			r := &routes[i]
			t.targets = append(t.targets, Target{s, r})
			for _, h := range r.Hosts {
				t.add(h, "", Target{s, r})
			}
			for _, h := range r.Redirects {
				to := "www." + h
				if bare, found := strings.CutPrefix(h, "www."); found {
					to = bare
				}
				t.add(h, to, Target{s, r})
			}
		}
	}
	return t
}

// laterSetting returns a label of a service that only a later release knows, or "" if there is none.
func laterSetting(s *routing.Service) (first string) {
	for l := range s.Labels {
		if s.KnownSettings && label.IsUnknownSetting(l) && (first == "" || l < first) {
			first = l
		}
	}
	return first
}

func (t *Table) report(s *routing.Service, text string) {
	t.problems = append(t.problems, Problem{Service: s.ID, Name: s.Name, Text: text})
}

// add assigns a host and path to a target. It reports a problem if another service has them and the two cannot share by weight.
func (t *Table) add(host, redirect string, target Target) {
	at := t.hosts[host]
	if at == nil {
		at = &site{}
		t.hosts[host] = at
	}
	r := target.Route
	places := at.placesFor(r.Match)
	p := places[r.Path]
	if p == nil {
		p = &Place{host, r.Path, r.Match, redirect, []Target{target}}
		places[r.Path], at.all = p, append(at.all, p)
		at.longest = max(at.longest, len(r.Path))
		if r.restricts() && r.Path != "" {
			at.guarded = append(at.guarded, guarded{p, fold(r.Path)})
		}
		return
	}
	first := p.Targets[0]
	if first.Route.Weighted && r.Weighted && p.Redirect == redirect {
		p.Targets = append(p.Targets, target)
		return
	}
	t.report(target.Service, fmt.Sprintf("%s%s routes to the older service %s; choose another host or path, or give both services the label %s to share the requests",
		host, r.Path, first.Service.Name, key(r.Name, weightSetting)))
}

// placesFor returns the map for a kind of match, and creates it if necessary.
func (s *site) placesFor(match string) map[string]*Place {
	m := map[string]*map[string]*Place{Segments: &s.places, Prefix: &s.prefixes, Exact: &s.exact}[match]
	if *m == nil {
		*m = map[string]*Place{}
	}
	return *m
}

// Targets returns all routes, also those without a place. Those of a service follow each other.
func (t *Table) Targets() []Target { return t.targets }

// Problems returns what is wrong with the labels of all services.
func (t *Table) Problems() []Problem { return t.problems }

// Places returns all places, sorted by host and path.
func (t *Table) Places() iter.Seq[*Place] {
	return func(yield func(*Place) bool) {
		for _, h := range slices.Sorted(maps.Keys(t.hosts)) {
			for _, p := range slices.SortedStableFunc(slices.Values(t.hosts[h].all), func(a, b *Place) int { return strings.Compare(a.Path, b.Path) }) {
				if !yield(p) {
					return
				}
			}
		}
	}
}

// HasHost reports whether any route matches a host name, exactly or by wildcard.
func (t *Table) HasHost(host string) bool {
	return t.hosts[host] != nil || t.hosts[Wildcard(host)] != nil
}

// Wildcard returns the only wildcard that a host name matches.
func Wildcard(host string) string {
	_, parent, _ := strings.Cut(host, ".")
	return "*." + parent
}

// Match returns the place with the longest matching path prefix, or nil if there is none. It tries the exact host name first,
// then its wildcard. A host name with neither gets the default route. host must be in lower case and without a port, and path must be decoded.
func (t *Table) Match(host, path string) *Place {
	path = Clean(path)
	if at := t.hosts[host]; at != nil {
		if p := at.match(path); p != nil {
			return p
		}
	}
	if at := t.hosts[Wildcard(host)]; at != nil {
		return at.match(path)
	}
	if at := t.hosts[AnyHost]; at != nil && t.hosts[host] == nil {
		return at.match(path)
	}
	return nil
}

// Crosses reports whether ".." moves a path from one place to another, as in /admin/../x. Many applications do not resolve "..",
// and would serve the first place although the proxy checked access to the second. Browsers never send such paths.
func (t *Table) Crosses(host string, u *url.URL) bool {
	if !Climbs(u.Path) {
		return false
	}
	// Applications disagree on the segments of such a path: /x\y/../admin may be /x/admin or /admin.
	raw := strings.ToLower(u.RawPath)
	if strings.Contains(raw, "%2f") || strings.Contains(raw, "%2e") && Climbs(raw) || strings.ContainsAny(u.Path, `;\`) || strings.Contains(u.Path, "//") {
		at := cmp.Or(t.hosts[host], t.hosts[Wildcard(host)], t.hosts[AnyHost])
		return at != nil && at.longest > 0
	}
	parts := split(u.Path)
	return t.Match(host, strings.Join(parts[:slices.Index(parts, "..")], "/")+"/") != t.Match(host, u.Path)
}

// Climbs reports whether a decoded path has a ".." segment.
func Climbs(path string) bool {
	return strings.Contains(path, "..") && slices.Contains(split(path), "..")
}

// match returns the place that has exactly this path, or else the longest that matches.
func (s *site) match(path string) *Place {
	if p := s.exact[path]; p != nil {
		return p
	}
	best := s.matchSegments(path)
	for prefix, p := range s.prefixes {
		if strings.HasPrefix(path, prefix) && (best == nil || len(prefix) > len(best.Path)) {
			best = p
		}
	}
	return best
}

// matchSegments returns the place with the longest prefix of path that ends at a segment boundary.
func (s *site) matchSegments(path string) *Place {
	if len(path) > s.longest {
		// Truncate to the longest route, so that a long path costs no more than a short one.
		end := strings.LastIndexByte(path[:s.longest+1], '/')
		path = path[:max(end, 0)]
	}
	for {
		if p := s.places[path]; p != nil || path == "" {
			return p
		}
		path = path[:max(strings.LastIndexByte(path, '/'), 0)]
	}
}

// Clean normalizes a path for matching: it removes ;parameters and resolves empty, "." and ".." segments. Otherwise /x/../admin
// or /admin;x could match a different route than /admin, perhaps one without a password, although many applications treat them
// alike.
func Clean(p string) string {
	if !strings.Contains(p, "//") && !strings.Contains(p, "/.") && !strings.ContainsAny(p, ";\\") {
		return p
	}
	parts := split(p)
	clean := path.Clean("/" + strings.Join(parts, "/"))
	if last := parts[len(parts)-1]; (last == "" || last == "." || last == "..") && clean != "/" {
		clean += "/"
	}
	return clean
}

// split returns the segments of a path without their parameters. It treats a backslash as a slash.
func split(p string) []string {
	parts := strings.Split(strings.ReplaceAll(p, `\`, "/"), "/")
	for i, part := range parts {
		parts[i], _, _ = strings.Cut(part, ";")
	}
	return parts
}
