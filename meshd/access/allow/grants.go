package allow

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
	"unicode"

	"github.com/distribution/reference"
	"github.com/moby/moby/api/types/network"

	"github.com/meshd/meshd/meshd/web/route"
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
	if text == autoPort {
		return text, nil
	}
	r, err := network.ParsePortRange(text)
	if err != nil || r.Start() == 0 || !among(string(r.Proto()), "tcp udp sctp") {
		return "", fmt.Errorf("%.80q is not a port such as 8080, 5000-5010/udp or %s", text, autoPort)
	}
	return r.String(), nil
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

// Grant returns an error if the grants that next adds conflict with others. Otherwise it returns a warning for each service of the stack
// that has more than is granted.
func Grant(v *store.View, next *store.Stack) (warnings []string, _ error) {
	c, paths := newCheck(v, next.Name, nil), slices.Clone(next.Paths)
	hosts := slices.DeleteFunc(slices.Clone(next.Hosts), func(h string) bool { return slices.Contains(c.granted.Hosts, h) })
	for _, o := range v.Stacks() {
		if o.Name == next.Name {
			continue
		}
		paths = append(paths, o.Paths...)
		for _, g := range slices.Concat(hosts, next.Ports) {
			if hostsOverlap(o.Hosts, g) || slices.ContainsFunc(o.Ports, func(p string) bool { return portsOverlap(p, g) }) {
				return nil, fmt.Errorf(`%s overlaps a grant of stack %s; "meshctl access grant %[2]s" lists them`, g, o.Name)
			}
		}
	}
	for _, p := range next.Paths {
		if i := slices.IndexFunc(paths, func(o string) bool { return below(p, o) || below(o, p) }); i >= 0 { // nothing is below DIR:ro
			return nil, fmt.Errorf("%q and %q cannot both be granted, because a task could replace the inner path with a symbolic link", p, paths[i])
		}
	}
	for _, s := range v.Services() {
		if !c.owns(s) {
			_, used := routesOf(s.PossibleSpecs()...)
			if i := slices.IndexFunc(hosts, func(h string) bool { return hostsOverlap(used, h) }); i >= 0 {
				return nil, fmt.Errorf("%s overlaps a route of service %s, which is not in stack %s", hosts[i], s.Spec.Name, next.Name)
			}
			continue
		}
		own := check{v: v, stack: next.Name, granted: next, service: s, before: &s.Spec, stored: true}
		own.spec(&s.Spec)
		own.ports(&s.Spec)
		own.routes(&s.Spec)
		if err := own.result("service " + s.Spec.Name + " keeps running, but deployers cannot deploy it as it is"); err != nil {
			warnings = append(warnings, err.Error())
		}
	}
	if slices.ContainsFunc(next.Ports, func(p string) bool {
		return portsOverlap(p, "80") || portsOverlap(p, "443") || portsOverlap(p, "443/udp")
	}) {
		warnings = append(warnings, "a service that publishes port 80 or 443 gets the requests for the host names of all stacks")
	}
	return warnings, nil
}
