package traefik

import (
	"cmp"
	"fmt"
	"maps"
	"strconv"
	"strings"
)

// v1Middlewares lists the labels of Traefik 1 that are options of middlewares today.
var v1Middlewares = [][2]string{
	{"frontend.whitelist.sourcerange", "ipallowlist.sourcerange"},
	{"frontend.whitelistsourcerange", "ipallowlist.sourcerange"},
	{"frontend.redirect.entrypoint", "redirectscheme.scheme"},
	{"frontend.auth.basic.users", "basicauth.users"},
	{"frontend.auth.basic", "basicauth.users"},
}

// convertV1 replaces the labels of Traefik 1 by those of later versions. Labels that it does not know remain, and close the router.
func (s *source) convertV1() {
	o := s.options
	if o.hasRouters() {
		if len(o.cut("frontend")) > 0 {
			s.report("traefik.frontend.* has no effect beside routers, as in Traefik 2 and 3")
		}
		o.ignore("port", "backend", "protocol")
		return
	}
	for _, l := range sorted(o) {
		if segment, ok := strings.CutSuffix(l, ".frontend.rule"); ok {
			s.convertFrontend("v1-"+segment, o.cut(segment))
		}
	}
	if o["frontend.rule"] != "" || o["port"] != "" && !o.hasRouters() {
		s.convertFrontend("v1", o)
	}
	o.ignore("port", "backend")
}

func (o options) hasRouters() bool { return len(maps.Clone(o).cut("http.routers")) > 0 }

// convertFrontend moves the labels of a frontend and its backend from o to a router of the service.
func (s *source) convertFrontend(name string, o options) {
	name = strings.ReplaceAll(name, ".", "-")
	router, balancer := "http.routers."+name+".", "http.services."+name+".loadbalancer."
	out, count := options{router + "service": name}, 0
	use := func(kind string, with options) {
		count++
		for k, v := range with {
			out[fmt.Sprintf("http.middlewares.%s-%d.%s%s", name, count, kind, k)] = v
		}
		if len(with) > 0 {
			out[router+"middlewares"] += fmt.Sprintf("%s-%d,", name, count)
		}
	}
	for _, m := range v1Middlewares {
		if v := o.take(m[0]); v != "" {
			use("", options{m[1]: v})
		}
	}
	if redirect := o.cut("frontend.redirect"); len(redirect) > 1 || redirect["permanent"] == "" {
		use("redirectregex.", redirect)
	}
	use("forwardauth.", o.cut("frontend.auth.forward"))
	use("headers.", o.cut("frontend.headers"))
	text := o.take("frontend.rule")
	rule, strips := convertRule(text)
	if strips != "" {
		use("stripprefix.", options{"prefixes": strips})
	}
	out[router+"rule"], out[router+"entrypoints"] = rule, o.take("frontend.entrypoints")
	out[router+"priority"] = strconv.Itoa(cmp.Or(o.number("frontend.priority"), len(text)))
	out[balancer+"server.port"], out[balancer+"server.scheme"] = o.take("port"), o.take("protocol")
	out[balancer+"passhostheader"] = cmp.Or(o.take("frontend.passhostheader"), "true")
	out[balancer+"healthcheck.path"] = o.take("backend.healthcheck.path")
	out[balancer+"sticky"] = strconv.FormatBool(o.flag("backend.loadbalancer.stickiness") || o.flag("backend.loadbalancer.sticky"))
	o.take("backend")
	o.ignore("backend.loadbalancer", "backend.healthcheck.interval")
	if name != "v1" { // a segment, which inherits the general labels
		for k, v := range o {
			out[router+k] = v
		}
		for k, v := range maps.Clone(s.options).cut("frontend") {
			out[router+"frontend."+k] = v
		}
		out[balancer+"server.port"] = cmp.Or(out[balancer+"server.port"], s.options["port"])
	}
	maps.Copy(s.options, out)
}

// convertRule converts a rule such as "Host:a.example,b.example;PathPrefixStrip:/api".
func convertRule(text string) (rule, strips string) {
	var terms []string
	for _, term := range split(text, ";") {
		name, list, _ := strings.Cut(term, ":")
		if name == "PathPrefixStrip" {
			name, strips = "PathPrefix", list
		}
		values := split(list, ",")
		for i, v := range values {
			values[i] = strconv.Quote(v)
		}
		terms = append(terms, name+"("+strings.Join(values, ",")+")")
	}
	return strings.Join(terms, " && "), strips
}
