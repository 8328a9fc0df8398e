package traefik

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/orchestrator/label"
)

// What requests get, here and from the real Traefik, is in ../proxy/testdata/traefik.txt.

// services parses labels, one on each line, with an empty line between services. r:, m: and s: abbreviate their beginnings.
func services(text string) (out []Service) {
	text = strings.NewReplacer("r:", "traefik.http.routers.", "m:", "traefik.http.middlewares.", "s:", "traefik.http.services.").Replace(text)
	for i, part := range strings.Split(text, "\n\n") {
		s := Service{fmt.Sprint(i), map[string]string{}}
		for l := range strings.SplitSeq(part, "\n") {
			k, v, _ := strings.Cut(l, "=")
			s.Labels[k] = v
		}
		out = append(out, s)
	}
	return out
}

func tableOf(results map[string]Result) *route.Table {
	var all []routing.Service
	for name, r := range results {
		all = append(all, routing.Service{ID: name, Name: name, Labels: r.Labels})
	}
	return route.NewTable(all)
}

const (
	site   = "r:a.rule=Host(`a.example`)\nr:a.tls=true\n"
	with   = site + "r:a.middlewares=x\n"
	admin  = "r:b.rule=Host(`a.example`) && PathPrefix(`/admin`)\nr:b.tls=true\nr:b.middlewares=x\n"
	open   = "1.host=a.example"
	closed = "1.block=true " + open
	user   = "ann:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ="
)

// cases have the routes and a problem of their first service.
var cases = map[string]struct{ labels, want, problem string }{
	"balancer":           {site + "s:x.loadBalancer.server.port=81\ns:x.loadbalancer.sticky.cookie.name=c", open + " 1.port=81 1.sticky=on", ""},
	"hosts of Traefik 2": {"r:a.rule=Host(`a.example`, `B.example`)\nr:a.entrypoints=web", open + ",b.example 1.tls=off", ""},
	"earlier route":      {site + "mesh.http.traefik-9.host=b.example", open, ""},
	"shared service":     {site + "s:x.loadbalancer.server.port=81\n\n" + site + "s:x.loadbalancer.server.port=81", open + " 1.port=81 1.weight=1", ""},
	"equal priority":     {site + "\n" + with + "m:x.ipallowlist.sourcerange=::1", "", "gets no requests"},
	"redirect in a file": {site + "r:b.rule=Host(`a.example`)\nr:b.entrypoints=web\nr:b.middlewares=x@file", open, "provider"},
	"global redirect":    {site + "r:b.rule=hostregexp(`{host:.+}`)\nr:b.entrypoints=web\nr:b.middlewares=x\nm:x.redirectscheme.scheme=https", open, ""},
	"host pattern":       {site + "r:b.rule=HostRegexp(`{x:[a-c]}.example`)\nr:b.middlewares=x", closed + " 1.tls=optional", "no service defines"},
	"private dashboard":  {site + "\nr:b.rule=PathPrefix(`/dashboard`)\nr:b.entrypoints=traefik", open, ""},
	"private Traefik":    {site + "traefik.constraint-label=traefik-internal", closed, "private Traefik"},
	"misspelt label":     {site + "traefik.http.router.a.middlewares=x", closed, "http.router.a.middlewares"},
	"misspelt option":    {site + "r:a.middleware=x", closed, `"middleware"`},
	"invalid priority":   {site + "r:a.priority=high", closed, "priority"},
	"invalid rule":       {"r:a.rule=Host('a.example')", closed + " 1.tls=optional", "not valid"},
	"invalid network":    {with + "m:x.ipallowlist.sourcerange=10.0.0.0/33", closed, "no network"},
	"client strategy":    {with + "m:x.ipallowlist.sourcerange=::1\nm:x.ipallowlist.ipstrategy.depth=1", closed, "ipstrategy"},
	"two allow lists":    {site + "r:a.middlewares=x,y\nm:x.ipallowlist.sourcerange=::1\nm:y.ipallowlist.sourcerange=::/0", closed, "only one"},
	"no users":           {with + "m:x.basicauth.users=", closed, "users is required"},
	"users in a file":    {with + "m:x.basicauth.usersfile=/users", closed, "usersfile"},
	"allowed hosts":      {with + "m:x.headers.allowedhosts=b.example", closed, "allowedhosts"},
	"plugin":             {with + "m:x.plugin.geo.allow=CH", closed, "plugin"},
	"login after strip":  {site + "r:a.middlewares=x,y\nm:x.addprefix.prefix=/a\nm:y.forwardauth.address=http://auth", closed, "list it earlier"},
	"TCP":                {"traefik.tcp.routers.db.rule=HostSNI(`*`)", "", `TCP router "db"`},
	"UDP":                {"traefik.udp.routers.dns.entrypoints=dns", "", `UDP router "dns"`},
	"no router":          {"traefik.enable=true", "", "defaultRule"},
	"own labels":         {with + admin + "mesh.http.host=a.example", closed + " 1.match=prefix 1.path=/admin", "instead"},
	"v1": {
		"traefik.frontend.rule=Host:a.example;PathPrefixStrip:/x\ntraefik.port=81\ntraefik.frontend.auth.basic.users=" + user,
		open + " 1.match=prefix 1.path=/x 1.port=81 1.strip=true 1.users=" + user, "",
	},
	"v1 segment": {"traefik.ui.frontend.rule=Host:a.example\ntraefik.ui.port=81", open + " 1.port=81 1.tls=optional", ""},
	"v1 inherited": {"traefik.ui.frontend.rule=Host:a.example\ntraefik.port=81\ntraefik.frontend.auth.basic=" + user,
		closed + " 1.tls=optional", "auth.basic"},
	"v1 unknown": {"traefik.frontend.rule=Host:a.example\ntraefik.frontend.auth.digest.users=x", closed + " 1.tls=optional", "digest"},
}

func TestTranslate(t *testing.T) {
	for name, c := range cases {
		r := Translate(services(c.labels), Config{Mode: All})["0"]
		var got []string
		for _, l := range sorted(r.Labels) {
			if rest, ok := strings.CutPrefix(l, label.Translated); ok && r.Labels[l] != "" {
				got = append(got, rest+"="+r.Labels[l])
			}
		}
		if problems := strings.Join(r.Problems, "\n"); strings.Join(got, " ") != c.want || (c.problem == "") != (problems == "") || !strings.Contains(problems, c.problem) {
			t.Errorf("%s: got %s with problems %q, want %s with %q", name, got, problems, c.want, c.problem)
		}
	}
}

// The table of routes chooses the same service as a search through the rules in the order of their priority.
func TestRandomRules(t *testing.T) {
	hosts, paths := []string{"a.example", "b.example", "c.example"}, []string{"/", "/a", "/a/", "/ab", "/a/b", "/b", "/abc", "/a/c"}
	type test func(host, path string) bool
	for seed := range uint64(500) {
		random := rand.New(rand.NewPCG(seed, 0))
		var generate func(depth int) (string, test)
		generate = func(depth int) (string, test) {
			host, path, kind := hosts[random.IntN(2)], paths[random.IntN(6)], random.IntN(3)
			if depth == 0 {
				return []string{"Host(`" + host, "Path(`" + path, "PathPrefix(`" + path}[kind] + "`)",
					func(h, p string) bool { return []bool{h == host, p == path, strings.HasPrefix(p, path)}[kind] }
			}
			a, x := generate(depth - 1)
			b, y := generate(random.IntN(depth))
			return "(" + a + []string{" && ", " || ", " && !"}[kind] + b + ")",
				func(h, p string) bool {
					return []bool{x(h, p) && y(h, p), x(h, p) || y(h, p), x(h, p) && !y(h, p)}[kind]
				}
		}
		var text string
		var tests []test
		for i := range 3 {
			rule, matches := generate(random.IntN(3))
			text, tests = text+fmt.Sprintf("r:a.rule=%s\nr:a.priority=%d\n\n", rule, i+1), append(tests, matches)
		}
		table := tableOf(Translate(services(text), Config{Mode: All}))
		for n := range len(hosts) * len(paths) {
			h, p, got, want := hosts[n/len(paths)], paths[n%len(paths)], "", ""
			for i, matches := range tests {
				if matches(h, p) {
					want = fmt.Sprint(i)
				}
			}
			if at := table.Match(h, p); at != nil && !at.Targets[0].Route.Block {
				got = at.Targets[0].Service.Name
			}
			if got != want {
				t.Fatalf("seed %d: %s%s leads to %q, want %q\n%s", seed, h, p, got, want, text)
			}
		}
	}
}

// Any labels give valid routes without conflicts, and a second translation changes nothing.
func FuzzTranslate(f *testing.F) {
	for _, c := range cases {
		f.Add(c.labels)
	}
	f.Fuzz(func(t *testing.T, text string) {
		in := services(text)
		results := Translate(in, Config{Mode: All})
		if problems := tableOf(results).Problems(); len(problems) > 0 && !strings.Contains(text, label.HTTP) {
			t.Errorf("the routes have problems: %v", problems)
		}
		for i := range in {
			in[i].Labels = results[in[i].Name].Labels
		}
		for name, r := range Translate(in, Config{Mode: All}) {
			if !maps.Equal(r.Labels, results[name].Labels) {
				t.Errorf("the second translation is %v, want %v", r.Labels, results[name].Labels)
			}
		}
	})
}

func TestSharedLoginUsesTheServerOfItsOwnStack(t *testing.T) {
	all := services(with + "\nm:x.forwardauth.address=http://api:9000/auth\ncom.docker.stack.namespace=sso")
	all[1].Name = "sso_api"
	for name, want := range map[string]string{"app_api": "http://sso_api:9000/auth", "app_web": "http://api:9000/auth"} {
		all[0].Name = name
		if got := Translate(all, Config{Mode: All})[name].Labels[label.Translated+"1.forward-auth"]; got != want {
			t.Errorf("%s asks %q, want %q", name, got, want)
		}
	}
}
