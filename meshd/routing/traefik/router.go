package traefik

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/orchestrator/label"
)

// router is an HTTP router of Traefik.
type router struct {
	*rule
	name, text     string  // text is the rule
	owner, backend *source // the services with its labels and with its tasks
	service        string  // the name of its Traefik service
	priority       int
	http, https    bool // where it listens
	// foreign is true if Traefik may not have the router on ports 80 and 443 at all. It then closes only hosts of its own service.
	foreign bool
	closed  error // why it blocks its requests, or nil

	settings    settings
	strips      []string // the first of these prefixes that a path has is removed
	toHTTPS     bool
	middlewares int
	chosen      bool // whether it gets any request
}

// The usual names of the entry points for ports 80 and 443. Labels do not say what an entry point listens on.
var (
	httpEntry  = regexp.MustCompile(`^(web|http|(web[-_]?)?insecure)$`)
	httpsEntry = regexp.MustCompile(`^(https|(web[-_]?)?secured?|web[-_]?(https|ssl|tls))$`)
)

// readRouters reads the routers of a service, and reports the labels that lead to none.
func (s *source) readRouters(shared catalog, mode string) {
	o := s.options
	for _, protocol := range []string{"tcp", "udp"} {
		for _, name := range sorted(o.cut(protocol).cut("routers").groups()) {
			s.report("%s router %q is not served: publish the port instead", strings.ToUpper(protocol), name)
		}
	}
	routers, services := o.cut("http.routers").groups(), sorted(o.cut("http.services").groups())
	if len(o.cut("http.middlewares")) == 0 && len(routers) == 0 && len(s.Problems) == 0 && o["enable"] != "" {
		s.report("the service has no router, and Traefik's defaultRule is not known")
	}
	hidden := exposure(o, mode)
	for _, name := range sorted(routers) {
		own := routers[name]
		r := &router{name: name, text: own.take("rule"), owner: s, backend: s, settings: settings{}}
		r.priority = cmp.Or(own.number("priority"), len(r.text))
		own.ignore("observability", "rulesyntax")
		var invalid error
		if r.rule, invalid = parseRule(r.text); r.text == "" {
			invalid = errors.New("it has no rule, and Traefik's defaultRule is not known")
		}
		r.foreign = hidden != nil || invalid != nil
		r.closed = cmp.Or(hidden, invalid, r.readEntryPoints(own), r.readService(own.take("service"), services, shared.services),
			r.use(own.list("middlewares"), shared.middlewares), own.rest(), r.validate())
		if r.closed != nil {
			s.report("router %q is closed: %v", name, r.closed)
		}
		s.routers = append(s.routers, r)
	}
	// A rule that is also on a public entry point says what the public gets.
	all := slices.Clone(s.routers)
	s.routers = slices.DeleteFunc(s.routers, func(r *router) bool {
		return r.foreign && slices.ContainsFunc(all, func(p *router) bool { return !p.foreign && p.https && p.text == r.text })
	})
}

// exposure returns an error unless the general labels of a service say that a public Traefik serves it.
func exposure(o options, mode string) error {
	if _, set := o["enable"]; !o.flag("enable") && (set || mode != All) {
		return errors.New(`traefik.enable=true is missing; add it, or run "meshctl swarm update --traefik-labels all"`)
	}
	for _, l := range []string{"constraint-label", "tags"} {
		if v := o.take(l); v != "" && !publicTag.MatchString(v) {
			return fmt.Errorf("traefik.%s=%q may select a private Traefik; remove the label if the service is public", l, v)
		}
	}
	o.ignore("docker", "swarm", "tls.stores")
	return o.rest()
}

var publicTag = regexp.MustCompile(`(^|,) *((traefik|proxy)[-_])?public *(,|$)`)

func (r *router) readEntryPoints(o options) error {
	tls := o.flag("tls")
	for k := range o {
		tls = tls || strings.HasPrefix(k, "tls.")
	}
	o.ignore("tls.certresolver", "tls.domains")
	names := split(strings.ToLower(o.take("entrypoints")), ",")
	plain, secure := slices.ContainsFunc(names, httpEntry.MatchString), slices.ContainsFunc(names, httpsEntry.MatchString)
	r.http, r.https = !tls && (plain || !secure), tls || secure || !plain
	if len(names) > 0 && !plain && !secure {
		r.foreign = true
		return fmt.Errorf("entry point %q may be private; use web or websecure if it is public, or else the label %s", names[0], label.HTTPPublish)
	}
	if v := o.take("tls.options"); v != "" && v != "default" {
		return fmt.Errorf("tls.options=%q may require client certificates; see the label %s", v, label.HTTPClientCA)
	}
	return nil
}

// readService reads the Traefik service of a router. own lists those that are defined beside the router.
func (r *router) readService(name string, own []string, shared definitions) error {
	switch {
	case name == "noop@internal":
		r.settings[label.HTTPBlock] = "true"
		return nil
	case len(own) == 0 && (name == "" || name == strings.ReplaceAll(r.owner.name, "_", "-")):
		return nil
	case name == "" && len(own) > 1:
		return errors.New("it does not say which of several services it uses")
	case name == "":
		name = own[0]
	}
	d, err := shared.find(r.owner, name)
	if err == nil {
		r.backend, r.service = d.owner, name
		err = cmp.Or(r.readBalancer(d.options.cut("loadbalancer")), d.options.rest())
	}
	if err != nil {
		return fmt.Errorf("service %q: %w", name, err)
	}
	return nil
}

func (r *router) readBalancer(o options) error {
	r.set(label.HTTPPort, o.take("server.port"))
	if scheme := o.take("server.scheme"); scheme != route.HTTP {
		r.set(label.HTTPProtocol, scheme)
	}
	if sticky := o.cut("sticky"); len(sticky) > 0 && sticky[""] != "false" && sticky["cookie"] != "false" {
		r.set(label.HTTPSticky, "on")
	}
	if o["healthcheck.port"] == r.settings[label.HTTPPort] {
		o.ignore("healthcheck.port")
	}
	if o["healthcheck.scheme"] == cmp.Or(r.settings[label.HTTPProtocol], route.HTTP) {
		o.ignore("healthcheck.scheme")
	}
	r.set(label.HTTPHealth, o.take("healthcheck.path"))
	o.ignore("healthcheck.interval", "healthcheck.unhealthyinterval", "healthcheck.timeout", "responseforwarding", "strategy")
	if o["passhostheader"] != "" && !o.flag("passhostheader") {
		return errors.New("passHostHeader=false is not supported")
	}
	return o.rest()
}

// set sets a label unless v is empty.
func (r *router) set(l, v string) {
	if v != "" {
		r.settings[l] = v
	}
}

// validate returns an error if the proxy would reject the router's settings.
func (r *router) validate() error {
	labels := maps.Clone(r.settings)
	labels[label.HTTPHost] = "example.com"
	if _, err := route.Parse(labels); err != nil {
		return fmt.Errorf("its route is not valid: %q", err.Error())
	}
	return nil
}
