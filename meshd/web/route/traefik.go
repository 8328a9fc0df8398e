package route

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/meshd/meshd/orchestrator/label"
)

// traefikRoute is the name prefix of routes that are translated from Traefik labels.
const traefikRoute = "traefik-"

// FromTraefik translates Traefik labels. It returns labels with the equivalent routes added, and a list of what it could not
// translate. It replaces the routes of an earlier translation. It skips a router whose rule or access restrictions are not
// supported.
func FromTraefik(labels map[string]string) (map[string]string, []string) {
	own := maps.Clone(labels)
	maps.DeleteFunc(own, func(l, _ string) bool { return strings.HasPrefix(l, label.HTTP+"."+traefikRoute) })
	t := traefik{}
	for l, v := range labels {
		if l = strings.ToLower(l); strings.HasPrefix(l, "traefik.") { // Traefik ignores case
			t[l] = v
		}
	}
	if t["traefik.enable"] == "false" {
		return own, nil
	}
	routers, problems := t.routers()
	out := maps.Clone(own)
	for i, r := range routers {
		for s, v := range r.settings() {
			out[key(traefikRoute+strconv.Itoa(i+1), s)] = v
		}
	}
	if _, err := Parse(out); err != nil {
		return own, append(problems, err.Error())
	}
	return out, problems
}

// traefik holds a service's Traefik labels, with keys in lower case.
type traefik map[string]string

// router is a translated Traefik router: hosts, a path and their settings.
type router struct {
	name string
	place
	tls     bool
	service map[string]string // settings
}

// place is what a rule matches.
type place struct {
	hosts []string
	path  string
}

func (r router) settings() map[string]string {
	out := maps.Clone(r.service)
	out[hostSetting], out[pathSetting] = strings.Join(r.hosts, ","), r.path
	if !r.tls {
		out[setting(label.HTTPTLS)] = "off"
	}
	return out
}

// names returns the distinct key segments that follow prefix, sorted.
func (t traefik) names(prefix string) []string {
	found := map[string]bool{}
	for l := range t {
		if rest, ok := strings.CutPrefix(l, prefix); ok {
			name, _, _ := strings.Cut(rest, ".")
			found[name] = true
		}
	}
	return slices.Sorted(maps.Keys(found))
}

// routers returns the supported routers. It merges routers with the same rule, which is common: one redirects HTTP, and one
// serves HTTPS.
func (t traefik) routers() (out []router, problems []string) {
	var guards []router
	for _, name := range t.names("traefik.http.routers.") {
		prefix := "traefik.http.routers." + name + "."
		places, err := parseRule(t[prefix+"rule"])
		var service map[string]string
		if err != nil {
			places = []place{{}}
		} else if service, err = t.service(cmp.Or(t[prefix+"service"], name)); err == nil {
			err = t.middlewares(t[prefix+"middlewares"], service, places)
		}
		if err != nil {
			problems = append(problems, fmt.Sprintf("router %s of the labels for Traefik is left out: %v", name, err))
		}
		for _, p := range places {
			r := router{name, p, t.hasTLS(prefix), service}
			if err == nil {
				out = withRouter(out, r)
			} else if t[prefix+"middlewares"] != "" {
				guards = append(guards, r)
			}
		}
	}
	out = slices.DeleteFunc(out, func(r router) bool {
		i := slices.IndexFunc(guards, r.bypasses)
		if i >= 0 {
			problems = append(problems, fmt.Sprintf("router %s of the labels for Traefik is left out: it would serve the requests of router %s without its middlewares",
				r.name, guards[i].name))
		}
		return i >= 0
	})
	return out, problems
}

// hasTLS reports whether the router whose labels begin with prefix serves HTTPS.
func (t traefik) hasTLS(prefix string) bool {
	entry := t[prefix+"entrypoints"]
	tls := strings.Contains(entry, "secure") || strings.Contains(entry, "https")
	for l, v := range t {
		tls = tls || l == prefix+"tls" && v != "false" || strings.HasPrefix(l, prefix+"tls.")
	}
	return tls
}

// withRouter adds a router to a list. Of two with the same rule it keeps the one with TLS, or else the one that restricts clients.
func withRouter(list []router, r router) []router {
	i := slices.IndexFunc(list, func(o router) bool { return o.path == r.path && slices.Equal(o.hosts, r.hosts) })
	if i < 0 {
		return append(list, r)
	}
	allow := setting(label.HTTPAllow)
	if other := list[i]; r.tls && !other.tls || r.tls == other.tls && other.service[allow] == "" && r.service[allow] != "" {
		list[i] = r
	}
	return list
}

// bypasses reports whether r would get requests that Traefik gives to guard, a router that is left out although its middlewares may
// ask for a password. A guard without hosts has an unsupported rule, and may match any request.
func (r router) bypasses(guard router) bool {
	if r.tls && !guard.tls {
		return false // r redirects HTTP, and Traefik does not apply guard to HTTPS either
	}
	sameHost := slices.ContainsFunc(guard.hosts, func(h string) bool {
		return slices.ContainsFunc(r.hosts, func(own string) bool { return hostsOverlap(own, h) })
	})
	return len(guard.hosts) == 0 || sameHost && strings.HasPrefix(guard.path, strings.TrimSuffix(r.path, "/"))
}

// hostsOverlap reports whether a request can match both of two host names or wildcards.
func hostsOverlap(a, b string) bool {
	return strings.EqualFold(a, b) || strings.EqualFold(Wildcard(a), b) || strings.EqualFold(a, Wildcard(b))
}

// service returns the settings of a Traefik service. If only one is defined, it is used regardless of name.
func (t traefik) service(name string) (map[string]string, error) {
	out := map[string]string{}
	name, _, _ = strings.Cut(strings.ToLower(name), "@")
	if all := t.names("traefik.http.services."); !slices.Contains(all, name) && len(all) == 1 {
		name = all[0]
	}
	prefix := "traefik.http.services." + name + ".loadbalancer."
	if port := t[prefix+"server.port"]; port != "" {
		out[setting(label.HTTPPort)] = port
	}
	switch scheme := t[prefix+"server.scheme"]; scheme {
	case "", HTTP:
	case H2C:
		out[setting(label.HTTPProtocol)] = H2C
	default:
		return nil, fmt.Errorf("tasks cannot be reached by %s", scheme)
	}
	if t[prefix+"sticky.cookie"] == "true" || t[prefix+"sticky"] == "true" || t[prefix+"sticky.cookie.name"] != "" {
		out[setting(label.HTTPSticky)] = "on"
	}
	if path := t[prefix+"healthcheck.path"]; path != "" {
		out[setting(label.HTTPHealth)] = path
	}
	return out, nil
}

// middlewares adds the settings of middlewares to those of a service.
func (t traefik) middlewares(list string, settings map[string]string, places []place) error {
	for name := range strings.SplitSeq(strings.ToLower(list), ",") {
		if name, _, _ = strings.Cut(strings.TrimSpace(name), "@"); name == "" {
			continue
		}
		prefix := "traefik.http.middlewares." + name + "."
		kinds := t.names(prefix)
		if len(kinds) == 0 {
			return fmt.Errorf("the service has no middleware %s", name)
		}
		for _, kind := range kinds {
			switch kind {
			case "redirectscheme": // the proxy redirects to HTTPS by default
			case "compress":
				settings[setting(label.HTTPCompress)] = "on"
			case "ipallowlist", "ipwhitelist":
				ranges := strings.Trim(t[prefix+kind+".sourcerange"], ", ")
				if ranges == "" || len(t.names(prefix+kind+".")) > 1 || settings[setting(label.HTTPAllow)] != "" {
					return fmt.Errorf("middleware %s must have a sourcerange and no other option, and be the router's only list of clients", name)
				}
				settings[setting(label.HTTPAllow)] = ranges
			case "stripprefix":
				for _, p := range places {
					if t[prefix+"stripprefix.prefixes"] != p.path {
						return fmt.Errorf("middleware %s strips another path than that of the rule", name)
					}
				}
				settings[stripSetting] = "true"
			default:
				return fmt.Errorf("middleware %s is of the kind %s; see the labels %s", name, kind, label.HTTP)
			}
		}
	}
	return nil
}

// ruleToken matches the next part of a rule.
var ruleToken = regexp.MustCompile("^\\s*(?:(\\|\\||&&|[()])|(Host|PathPrefix)\\(\\s*((?:[`\"][^`\"]*[`\"]\\s*,?\\s*)+)\\))")

// parseRule returns the hosts and paths that a rule of Traefik matches.
func parseRule(rule string) ([]place, error) {
	r := ruleReader{rest: rule}
	places, err := r.alternatives()
	if err == nil && strings.TrimSpace(r.rest) != "" {
		err = r.unknown()
	}
	for i := range places {
		if len(places[i].hosts) == 0 && err == nil {
			err = fmt.Errorf("rule %q has no Host", rule)
		}
		slices.Sort(places[i].hosts)
	}
	return merge(places), err
}

// merge joins places with the same path.
func merge(places []place) (out []place) {
	for _, p := range places {
		if i := slices.IndexFunc(out, func(o place) bool { return o.path == p.path }); i >= 0 {
			out[i].hosts = append(out[i].hosts, p.hosts...)
			slices.Sort(out[i].hosts)
			out[i].hosts = slices.Compact(out[i].hosts)
		} else {
			out = append(out, p)
		}
	}
	return out
}

type ruleReader struct{ rest string }

func (r *ruleReader) unknown() error {
	return fmt.Errorf("only Host and PathPrefix are understood in rules, not %q", strings.TrimSpace(r.rest))
}

// next consumes and returns the next token if it is one of operators or, with no operators given, a matcher. Otherwise it returns nil.
func (r *ruleReader) next(operators ...string) []string {
	m := ruleToken.FindStringSubmatch(r.rest)
	if m == nil || (len(operators) > 0) != (m[1] != "") || len(operators) > 0 && !slices.Contains(operators, m[1]) {
		return nil
	}
	r.rest = r.rest[len(m[0]):]
	return m
}

// alternatives parses terms joined by ||.
func (r *ruleReader) alternatives() ([]place, error) {
	out, err := r.both()
	for err == nil && r.next("||") != nil {
		var more []place
		more, err = r.both()
		out = append(out, more...)
	}
	return out, err
}

// both parses terms joined by &&.
func (r *ruleReader) both() ([]place, error) {
	out, err := r.one()
	for err == nil && r.next("&&") != nil {
		var more, all []place
		more, err = r.one()
		for _, a := range out {
			for _, b := range more {
				if len(a.hosts) > 0 && len(b.hosts) > 0 || a.path != "" && b.path != "" {
					return nil, fmt.Errorf("a rule asks for two hosts or two paths at a time")
				}
				all = append(all, place{append(slices.Clone(a.hosts), b.hosts...), a.path + b.path})
			}
		}
		out = all
	}
	return out, err
}

// one parses a matcher or a parenthesized expression.
func (r *ruleReader) one() ([]place, error) {
	if r.next("(") != nil {
		out, err := r.alternatives()
		if err == nil && r.next(")") == nil {
			err = r.unknown()
		}
		return out, err
	}
	m := r.next()
	if m == nil {
		return nil, r.unknown()
	}
	var values []string
	for v := range strings.SplitSeq(m[3], ",") {
		if v = strings.Trim(strings.TrimSpace(v), "`\""); v != "" {
			values = append(values, v)
		}
	}
	if m[2] == "Host" {
		return []place{{hosts: values}}, nil
	}
	var out []place
	for _, v := range values {
		out = append(out, place{path: v})
	}
	return out, nil
}
