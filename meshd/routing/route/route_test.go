package route

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/orchestrator/label"
)

func TestParse(t *testing.T) {
	prefix := cmp.Comparer(func(a, b netip.Prefix) bool { return a == b })
	for name, c := range map[string]struct {
		labels map[string]string
		want   []Route
	}{
		"none":  {map[string]string{"mesh.lb": "rr", "mesh.httpd": "x"}, nil},
		"short": {map[string]string{"mesh.http.host": "Shop.Example.com., *.b.example.com"}, []Route{{Hosts: []string{"*.b.example.com", "shop.example.com"}, Protocol: HTTP}}},
		"all": {map[string]string{
			"mesh.http.host": "bücher.example", "mesh.http.path": "/api/", "mesh.http.strip": "true", "mesh.http.port": "8080", "mesh.http.protocol": "h2c",
			"mesh.http.tls": "off", "mesh.http.certificate": "cert", "mesh.http.dns": "zone", "mesh.http.auth": "users", "mesh.http.allow": "192.0.2.7/24, 2001:db8::1",
			"mesh.http.max-body": "10MB", "mesh.http.timeout": "60s", "mesh.http.rate": "100/10s", "mesh.http.header.x-frame-options": "{env.HOME}",
			"mesh.http.compress": "on", "mesh.http.sticky": "on", "mesh.http.weight": "0", "mesh.http.health": "/healthz",
		}, []Route{{
			Hosts: []string{"xn--bcher-kva.example"}, Path: "/api", Strip: true, Port: 8080, Protocol: H2C, Plain: true, Certificate: "cert", DNS: "zone", Auth: "users",
			Allow:   []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24"), netip.MustParsePrefix("2001:db8::1/128")},
			MaxBody: 10 << 20, Timeout: time.Minute, Rate: Rate{100, 10 * time.Second}, Headers: []Header{{"X-Frame-Options", "{env.HOME}"}},
			Compress: true, Sticky: true, Weighted: true, Health: "/healthz",
		}}},
		"named routes take the settings without a name": {map[string]string{
			"mesh.http.host": "a.example", "mesh.http.auth": "users", "mesh.http.path": "/app",
			"mesh.http.api.path": "/api", "mesh.http.api.port": "9000",
			"mesh.http.open.host": "b.example", "mesh.http.open.auth": "",
		}, []Route{
			{Hosts: []string{"a.example"}, Path: "/app", Auth: "users", Protocol: HTTP},
			{Name: "api", Hosts: []string{"a.example"}, Path: "/api", Port: 9000, Auth: "users", Protocol: HTTP},
			{Name: "open", Hosts: []string{"b.example"}, Protocol: HTTP},
		}},
		"with www": {map[string]string{"mesh.http.host": "a.example,www.b.example,*.c.example", "mesh.http.www": "add"},
			[]Route{{Hosts: []string{"*.c.example", "www.a.example", "www.b.example"}, Redirects: []string{"a.example", "b.example"}, Protocol: HTTP}}},
		"without www": {map[string]string{"mesh.http.host": "a.example,www.a.example", "mesh.http.www": "remove"},
			[]Route{{Hosts: []string{"a.example"}, Redirects: []string{"www.a.example"}, Protocol: HTTP}}},
	} {
		got, err := Parse(c.labels)
		if diff := cmp.Diff(c.want, got, prefix); err != nil || diff != "" {
			t.Errorf("%s: %v\n%s", name, err, diff)
		}
	}
}

func TestParseRefuses(t *testing.T) {
	for labels, want := range map[string]string{
		"host=https://a.example":                                     "without a scheme, port or path",
		"host=a.example:80":                                          "without a scheme, port or path",
		"host=a.*.example":                                           "no host name",
		"host=a..example":                                            "no host name",
		"host=a.example path=api":                                    "such as /api",
		"host=a.example path=/a/../b":                                "such as /api",
		"host=a.example strip=true":                                  "no mesh.http.path to take away",
		"host=a.example strip=maybe":                                 "true or false",
		"host=a.example port=65536":                                  "1 to 65535",
		"host=a.example protocol=ftp":                                "http, https, h2c or proxy",
		"host=a.example tls=maybe":                                   "off or on",
		"host=a.example www=yes":                                     "add or remove",
		"host=a.example allow=10.0.0.0/33":                           "no network",
		"host=a.example max-body=big":                                "a size such as 10MB",
		"host=a.example timeout=60":                                  "a time such as 60s",
		"host=a.example rate=100":                                    "REQUESTS/TIME",
		"host=a.example compress=gzip":                               "true or false",
		"host=a.example weight=-1":                                   "0 to 256",
		"host=a.example health=healthz":                              "a path such as /healthz",
		"host=a.example header=x":                                    "name is missing",
		"host=a.example header.X=a\nb":                               "no valid header",
		"host=a.example header.connection=x":                         "cannot be set",
		"host=a.example header.X=" + strings.Repeat("x", MaxHeaders): "all headers together may have 4096 bytes",
		"hots=a.example":                                             "unknown label mesh.http.hots: there are mesh.http.add-prefix, allow, auth",
		"host=a.example api.prot=1":                                  `unknown label mesh.http.api.prot: "prot" is none of add-prefix`,
		"host=a.example API.port=1":                                  "lower-case letters",
		"host=a.example match=regex":                                 "prefix or exact",
		"host=a.example redirect=b.example":                          "must be a URL",
		"host=a.example redirect=/x\t200":                            "status must be",
		"host=a.example rewrite=/x":                                  "and a replacement",
		"host=a.example rewrite=(\t/x":                               "missing closing",
		"host=a.example users=ann:secret":                            "NAME:HASH",
		"host=a.example forward-auth=login:9091":                     "name of a service",
		"host=a.example remove-headers=Content-*":                    "cannot be changed",
		"host=a.example request-header.Host=a/b":                     "no valid header",
		"host=a.example client-ca=ca tls=off":                        "need HTTPS",
		"host=a.example task-verify=off":                             "protocol=https",
		"port=80":                                                    "mesh.http.host is missing",
		"api.port=80":                                                "mesh.http.api.host is missing",
		"host=a.example api.port=80":                                 "a.example already belongs to mesh.http.host",
		"a.host=a.example b.host=A.example b.path=/":                 "a.example already belongs to mesh.http.a.host",
	} {
		routes, err := Parse(parseLabels(labels))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.80q: %v; want %q", labels, err, want)
		}
		for _, r := range routes {
			if len(r.Headers) > 0 || r.Weighted || r.Port > 0 {
				t.Errorf("%.80q: a wrong route is served: %+v", labels, r)
			}
		}
	}
}

// parseLabels parses labels without the mesh.http prefix, such as "host=a.example port=80".
func parseLabels(text string) map[string]string {
	labels := map[string]string{}
	for l := range strings.SplitSeq(text, " ") {
		k, v, _ := strings.Cut(l, "=")
		labels["mesh.http."+k] = v
	}
	return labels
}

func TestEveryDeclaredSettingHasAReader(t *testing.T) {
	for _, l := range label.All() {
		name, ofRoute := strings.CutPrefix(l.Name, label.HTTP+".")
		declared := ofRoute && label.IsRouteSetting(name)
		if read := readers[name] != nil || name == headerSetting || name == requestHeaderSetting; ofRoute && declared != read {
			t.Errorf("%s: a setting of routes: %v, has a reader: %v", l.Name, declared, read)
		}
	}
}

func TestSettingsOfLaterReleasesAreNotIgnored(t *testing.T) {
	for text, later := range map[string]bool{
		"passkey=users": true, "api.path=/api api.passkey=users": true, "Api.passkey=users": true,
		"auth=users header.passkey=1 api.path=/api api.request-header.passkey=1": false, "Api.auth=users": false,
	} {
		labels := parseLabels("host=a.example " + text)
		served := func(labels map[string]string, known bool) bool {
			return len(NewTable([]routing.Service{{ID: "a", Labels: labels, KnownSettings: known}}).Targets()) > 0
		}
		if served(labels, true) == later {
			t.Errorf("%s from a later manager: want it served: %v", text, !later)
		}
		if !served(labels, false) || !served(label.WithoutUnknownSettings(labels), true) {
			t.Errorf("%s as a stored typing error is not served", text)
		}
	}
}

func FuzzSettings(f *testing.F) {
	for _, v := range []string{"/a", "^/(.*) /b/$1 301", "http://a:1/b", "A-*,B", "a:{SHA}x", ",", "/%zz"} {
		f.Add(v)
	}
	f.Fuzz(func(t *testing.T, v string) {
		for _, s := range words() {
			if routes, err := Parse(map[string]string{label.HTTPHost: "a.example", key("", s): v}); (err == nil) != (len(routes) == 1) {
				t.Errorf("%s=%q: want a route or an error, got %v and %v", s, v, routes, err)
			}
		}
	})
}

func TestPortsAndSecrets(t *testing.T) {
	labels := parseLabels("host=a.example auth=users api.path=/api api.port=9000 api.dns=zone b.path=/b b.port=80 b.certificate=cert c.path=/c c.port=wrong")
	if got := Ports(labels); !cmp.Equal(got, []uint16{0, 80, 9000}) {
		t.Error(got)
	}
	if got := Secrets(labels); !cmp.Equal(got, []string{"cert", "users", "zone"}) {
		t.Error(got)
	}
}
