package allow

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
	"unicode"

	"github.com/distribution/reference"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/orchestrator/store"
)

// ParseHost returns a host name or a wildcard as store.Stack has it.
func ParseHost(text string) (string, error) {
	if text == route.AnyHost {
		return text, nil
	}
	return route.ParseHost(text)
}

// ParsePort returns a port or a range as store.Stack has it.
func ParsePort(text string) (string, error) {
	g, valid := store.ParsePortGrant(text)
	if !valid {
		return "", fmt.Errorf("%.80q is not a port such as 8080, 5000-5010/udp, %s5432 or %s", text, store.OnLoopback, store.AutoPort)
	}
	return g.String(), nil
}

// ParseImage returns a repository, or a prefix that ends in "*", as store.Stack has it.
func ParseImage(text string) (string, error) {
	name, open := strings.CutSuffix(text, "*")
	if open {
		name += "x"
	}
	named, err := reference.ParseNormalizedNamed(name)
	if err != nil || !reference.IsNameOnly(named) || reference.FamiliarName(named) != name {
		return "", fmt.Errorf("%.80q is not a repository such as acme/web or registry.example.com/shop/*, in its short form and without a tag", text)
	}
	return text, nil
}

// ParsePath returns a path, which may end in ":ro", as store.Stack has it.
func ParsePath(text string) (string, error) {
	p := strings.TrimSuffix(text, readOnly)
	clean := cmp.Or(strings.TrimRight(p, "/"), p)
	return clean + text[len(p):], checkPath(clean)
}

func below(p, dir string) bool {
	return p != dir && strings.HasPrefix(p, strings.TrimSuffix(dir, "/")+"/")
}

// checkPath returns an error for a path that cannot be granted. It cannot know all paths that give control of a node, but a refusal should
// not suggest a grant of the usual ones.
func checkPath(p string) error {
	if !path.IsAbs(p) || path.Clean(p) != p || strings.ContainsAny(p, "{:") || strings.ContainsFunc(p, unicode.IsControl) {
		return fmt.Errorf(`path %.80q must be absolute, without "..", colons and templates`, p)
	}
	for system := range strings.FieldsSeq("/run /var/run /proc /sys /dev /root /etc/shadow /var/lib/docker /var/lib/containerd /var/lib/meshd") {
		if p == system || below(system, p) || below(p, system) {
			return fmt.Errorf("path %.80q can give control of the node, so only an admin can mount it", p)
		}
	}
	return nil
}

// nested returns a path above or below p, or "" if there is none. Nothing is below DIR:ro.
func nested(p string, paths []string) string {
	if i := slices.IndexFunc(paths, func(o string) bool { return below(p, o) || below(o, p) }); i >= 0 {
		return paths[i]
	}
	return ""
}

// others has what is granted or in use outside of a stack.
type others struct {
	stacks   []*store.Stack
	services []*store.Service
	paths    []string
	// routes has the host names of each service, once they were needed.
	routes [][]string
}

func othersOf(v *store.View, stack string) *others {
	o := &others{
		stacks:   slices.DeleteFunc(v.Stacks(), func(s *store.Stack) bool { return s.Name == stack }),
		services: slices.DeleteFunc(v.Services(), func(s *store.Service) bool { return s.Stack() == stack }),
	}
	for _, s := range o.stacks {
		o.paths = append(o.paths, s.Paths...)
	}
	return o
}

func grantOf(s *store.Stack) string {
	return fmt.Sprintf(`a grant of stack %s; "meshctl access grant %[1]s" lists them`, s.Name)
}

// host describes what overlaps a host name, or returns "".
func (o *others) host(name string) string {
	for _, s := range o.stacks {
		if hostsOverlap(s.Hosts, name) {
			return grantOf(s)
		}
	}
	for i, s := range o.services {
		if i == len(o.routes) {
			_, used := routesOf(s.PossibleSpecs()...)
			o.routes = append(o.routes, used)
		}
		if hostsOverlap(o.routes[i], name) {
			return "a route of service " + s.Spec.Name + ", which is not in the stack"
		}
	}
	return ""
}

// port describes a grant that overlaps a port or a range, or returns "". With inUse, published ports count too.
func (o *others) port(text string, inUse bool) string {
	g, _ := store.ParsePortGrant(text)
	for _, s := range o.stacks {
		if slices.ContainsFunc(s.PortGrants(), g.Overlaps) {
			return grantOf(s)
		}
	}
	for _, s := range o.services {
		if inUse && slices.ContainsFunc(s.PossiblePorts(), func(p swarm.PortConfig) bool { return g.Overlaps(grantFor(p, nil)) }) {
			return "a port of service " + s.Spec.Name
		}
	}
	return ""
}

// excess checks a stored service against some grants.
func excess(v *store.View, granted *store.Stack, s *store.Service) *check {
	c := &check{v: v, stack: granted.Name, granted: granted, service: s, before: &s.Spec, stored: true}
	c.spec(&s.Spec)
	c.ports(&s.Spec)
	c.routes(&s.Spec)
	return c
}

// Grant returns an error if the grants that next adds conflict with others. Otherwise it returns a warning for each service of the stack
// that has more than is granted.
func Grant(v *store.View, next *store.Stack) (warnings []string, _ error) {
	had, others := cmp.Or(v.Stack(next.Name), &store.Stack{}), othersOf(v, next.Name)
	for _, h := range next.Hosts {
		if other := others.host(h); other != "" && !slices.Contains(had.Hosts, h) {
			return nil, fmt.Errorf("%s overlaps %s", h, other)
		}
	}
	for _, p := range next.Ports {
		switch other := others.port(p, true); {
		case other == "" || slices.Contains(had.Ports, p):
		case others.port(p, false) != "":
			return nil, fmt.Errorf("%s overlaps %s", p, other)
		default:
			warnings = append(warnings, p+" overlaps "+other+", which keeps it")
		}
	}
	for _, p := range next.Paths {
		if other := nested(p, slices.Concat(next.Paths, others.paths)); other != "" {
			return nil, fmt.Errorf("%q and %q cannot both be granted, because a task could replace the inner path with a symbolic link",
				p, other)
		}
	}
	for _, s := range v.ServicesOf(next.Name) {
		subject := "service " + s.Spec.Name + " keeps running, but deployers cannot deploy it as it is"
		if err := excess(v, next, s).result(subject); err != nil {
			warnings = append(warnings, err.Error())
		}
	}
	if slices.ContainsFunc(next.PortGrants(), takesSites) {
		warnings = append(warnings, "a service that publishes port 80 or 443 gets the requests for the host names of all stacks")
	}
	return warnings, nil
}
