package route

import (
	"maps"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestFromTraefik(t *testing.T) {
	for name, c := range map[string]struct {
		labels  string // separated by new lines
		want    string // without mesh.http.traefik-, separated by spaces
		problem string
	}{
		"a usual stack": {`traefik.enable=true
traefik.docker.network=proxy
traefik.http.routers.shop-http.rule=Host(` + "`shop.example`" + `)
traefik.http.routers.shop-http.entrypoints=web
traefik.http.routers.shop-http.middlewares=https-redirect
traefik.http.middlewares.https-redirect.redirectscheme.scheme=https
traefik.http.routers.shop.rule=Host(` + "`shop.example`" + `)
traefik.http.routers.shop.entrypoints=websecure
traefik.http.routers.shop.tls.certresolver=le
traefik.http.services.shop.loadbalancer.server.port=8080`, "1.host=shop.example 1.path= 1.port=8080", ""},
		"without TLS": {"traefik.http.routers.a.rule=Host(`a.example`, `b.example`)", "1.host=a.example,b.example 1.path= 1.tls=off", ""},
		"hosts and paths": {"Traefik.HTTP.Routers.a.rule=(Host(`a.example`) || Host(\"b.example\")) && PathPrefix(`/api`) || Host(`c.example`)\ntraefik.http.routers.a.tls=true",
			"1.host=a.example,b.example 1.path=/api 2.host=c.example 2.path=", ""},
		"stripped, sticky, for a network": {"traefik.http.routers.a.rule=Host(`a.example`) && PathPrefix(`/api`)\ntraefik.http.routers.a.tls=true\ntraefik.http.routers.a.middlewares=s@docker, n\n" +
			"traefik.http.middlewares.s.stripprefix.prefixes=/api\ntraefik.http.middlewares.n.ipallowlist.sourcerange=10.0.0.0/8\ntraefik.http.services.x.loadbalancer.sticky.cookie=true",
			"1.allow=10.0.0.0/8 1.host=a.example 1.path=/api 1.sticky=on 1.strip=true", ""},
		"off":                  {"traefik.enable=false\ntraefik.http.routers.a.rule=Host(`a.example`)", "", ""},
		"a rule by header":     {"traefik.http.routers.a.rule=Host(`a.example`) && Headers(`X`, `y`)", "", "not \"Headers(`X`, `y`)\""},
		"any host":             {"traefik.http.routers.a.rule=PathPrefix(`/`)", "", "has no Host"},
		"no rule":              {"traefik.http.routers.a.tls=true", "", "only Host and PathPrefix"},
		"negation":             {"traefik.http.routers.a.rule=!Host(`a.example`)", "", "only Host and PathPrefix"},
		"a password":           {"traefik.http.routers.a.rule=Host(`a.example`)\ntraefik.http.routers.a.middlewares=p\ntraefik.http.middlewares.p.basicauth.users=a:b", "", "of the kind basicauth"},
		"a middleware in file": {"traefik.http.routers.a.rule=Host(`a.example`)\ntraefik.http.routers.a.middlewares=auth@file", "", "no middleware auth"},
		"a password behind a redirect": {"traefik.http.routers.plain.rule=Host(`a.example`)\ntraefik.http.routers.plain.middlewares=r\ntraefik.http.middlewares.r.redirectscheme.scheme=https\n" +
			"traefik.http.routers.a.rule=Host(`a.example`)\ntraefik.http.routers.a.tls=true\ntraefik.http.routers.a.middlewares=auth@file", "", "requests of router a without"},
		"a redirect in a file": {"traefik.http.routers.plain.rule=Host(`a.example`)\ntraefik.http.routers.plain.middlewares=redirect@file\n" +
			"traefik.http.routers.a.rule=Host(`a.example`)\ntraefik.http.routers.a.tls=true", "1.host=a.example 1.path=", "no middleware redirect"},
		"a password for a path": {"traefik.http.routers.a.rule=Host(`A.example`)\ntraefik.http.routers.b.rule=Host(`b.example`)\n" +
			"traefik.http.routers.admin.rule=Host(`a.example`) && PathPrefix(`/admin`)\ntraefik.http.routers.admin.middlewares=auth@file",
			"1.host=b.example 1.path= 1.tls=off", "requests of router admin without"},
		"a password for one host of a wildcard": {"traefik.http.routers.a.rule=Host(`*.a.example`)\ntraefik.http.routers.b.rule=Host(`*.b.example`)\n" +
			"traefik.http.routers.admin.rule=Host(`admin.a.example`)\ntraefik.http.routers.admin.middlewares=auth@file",
			"1.host=*.b.example 1.path= 1.tls=off", "requests of router admin without"},
		"a password for a path of a wildcard": {"traefik.http.routers.a.rule=Host(`shop.a.example`)\n" +
			"traefik.http.routers.admin.rule=Host(`*.a.example`) && PathPrefix(`/admin`)\ntraefik.http.routers.admin.middlewares=auth@file",
			"", "requests of router admin without"},
		"a public path beside a password": {"traefik.http.routers.a.rule=Host(`a.example`)\ntraefik.http.routers.a.middlewares=auth@file\n" +
			"traefik.http.routers.b.rule=Host(`a.example`) && PathPrefix(`/public`)", "1.host=a.example 1.path=/public 1.tls=off", "no middleware auth"},
		"a password for a method": {"traefik.http.routers.a.rule=Host(`a.example`)\n" +
			"traefik.http.routers.write.rule=Host(`a.example`) && Method(`POST`)\ntraefik.http.routers.write.middlewares=auth@file", "", "requests of router write without"},
		"a list of clients on one of two routers": {"traefik.http.routers.a.rule=Host(`a.example`)\ntraefik.http.routers.b.rule=Host(`a.example`)\ntraefik.http.routers.b.middlewares=n\n" +
			"traefik.http.middlewares.n.ipallowlist.sourcerange=10.0.0.0/8", "1.allow=10.0.0.0/8 1.host=a.example 1.path= 1.tls=off", ""},
		"a misspelt list of clients": {"traefik.http.routers.a.rule=Host(`a.example`)\ntraefik.http.routers.a.middlewares=n\ntraefik.http.middlewares.n.ipallowlist.sourceranges=10.0.0.0/8",
			"", "must have a sourcerange"},
		"two lists of clients": {"traefik.http.routers.a.rule=Host(`a.example`)\ntraefik.http.routers.a.middlewares=n,m\n" +
			"traefik.http.middlewares.n.ipallowlist.sourcerange=10.0.0.0/24\ntraefik.http.middlewares.m.ipallowlist.sourcerange=10.0.0.0/8", "", "only list of clients"},
		"HTTPS to tasks": {"traefik.http.routers.a.rule=Host(`a.example`)\ntraefik.http.services.a.loadbalancer.server.scheme=https", "", "by https"},
		"a wrong host":   {"traefik.http.routers.a.rule=Host(`a..example`)", "", "no host name"},
	} {
		labels := map[string]string{"mesh.http.traefik-9.host": "of.an.earlier.version"}
		for l := range strings.SplitSeq(c.labels, "\n") {
			k, v, _ := strings.Cut(l, "=")
			labels[k] = v
		}
		want := maps.Clone(labels)
		delete(want, "mesh.http.traefik-9.host")
		for l := range strings.FieldsSeq(c.want) {
			k, v, _ := strings.Cut(l, "=")
			want["mesh.http.traefik-"+k] = v
		}
		got, problems := FromTraefik(labels)
		if diff := cmp.Diff(want, got); diff != "" || (c.problem == "") != (len(problems) == 0) || !strings.Contains(strings.Join(problems, "\n"), c.problem) {
			t.Errorf("%s: problems %q\n%s", name, problems, diff)
		}
	}
}
