package proxy

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/meshd/meshd/meshd/routing"
)

// mirror responds with the request's host, address and headers.
func mirror(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("X-Debug-Token", "internal")
	fmt.Fprintf(w, "<%s%s>\n", r.Host, r.RequestURI)
	r.Header.Write(w)
}

// expect checks a response, written as "=STATUS <LOCATION> HEADERS BODY". It must contain each part of want, and none that begins with !.
func (n *node) expect(url, want string, headers ...string) {
	n.t.Helper()
	for _, more := range [][]string{nil, {"Connection: Upgrade", "Upgrade: websocket"}} { // both ways of forwarding
		status, body, h := n.get("http://"+url, append(more, headers...)...)
		got := fmt.Sprintf("=%d <%s> %v %s", status, h.Get("Location"), h, body)
		for part := range strings.SplitSeq(want, "|") {
			if text, not := strings.CutPrefix(part, "!"); strings.Contains(got, text) == not {
				n.t.Errorf("%s %q: want %q in %s", url, more, part, got)
			}
		}
	}
}

func TestPathsAndRedirects(t *testing.T) {
	n, app := newNode(t), task(t, "app", mirror)
	a := service("a", "host=a.example tls=off wp.path=/wp-login wp.match=prefix wp.block=true dir.path=/dir/ dir.match=prefix dir.block=true "+
		"root.match=exact root.redirect=/start old.path=/old old.redirect=/ api.path=/api api.match=prefix api.strip=true api.add-prefix=/v2 re.path=/user", app)
	a.Labels["mesh.http.re.rewrite"] = "^/user/([^/]+)$ /people/$1/profile\nprofile$ about"
	a.Labels["mesh.http.redirect-regex"] = `^http://([^/]+)/\.well-known/ca(rd|l)dav https://$1/dav 301`
	gone := service("gone", "host=gone.example tls=off")
	gone.Labels["mesh.http.redirect"] = "https://b.example/new?from=gone 301"
	n.serve(a, gone, service("part", "host=part.example path=/only tls=off", app), service("default", "host=* add-prefix=/default", app))
	for url, want := range map[string]string{
		"a.example/?q":                  "=302 </start?q>",
		"a.example/start":               "<a.example/start>",
		"a.example/wp-login.php":        "=403",
		"a.example//%77p-login.php":     "=403",
		"a.example/dir":                 "=200",
		"a.example/dir/.":               "=403",
		"a.example/dir/;x":              "=403",
		"a.example/dir/../x":            "=400",
		"a.example/old/a%2Fb?q=1":       "=302 </a%2Fb?q=1>",
		"a.example/old//b.example":      "=302 </b.example>",
		"a.example/api/a%2Fb?q":         "<a.example/v2/a%2Fb?q>",
		"a.example/api../secret":        "=400",
		"a.example/user/a%20b?q":        "<a.example/people/a%20b/about?q>",
		"a.example/.well-known/caldav":  "=301 <https://a.example/dav>",
		"gone.example/x?q":              "=301 <https://b.example/new/x?from=gone&q>",
		"part.example/other":            "=404",
		"unknown.example/x":             "<unknown.example/default/x>",
		"unknown.example/%2e%2e/secret": "=400",
		"gone.example" + healthPath:     "=200|This node serves",
	} {
		n.expect(url, want)
	}
	res, err := n.client().Post("http://gone.example/", "text/plain", nil)
	if err != nil || res.StatusCode != http.StatusPermanentRedirect {
		t.Errorf("POST: %v, %v; want 308, which keeps the method", res, err)
	}
	if p := n.status().Problems; len(p) > 0 {
		t.Errorf("want no problems, got %v", p)
	}
}

func TestHeaderRules(t *testing.T) {
	n := newNode(t)
	n.serve(service("a", "host=a.example tls=off request-header.X-Tenant=shop request-header.host=inner request-header.X-Forwarded-Proto=wss "+
		"remove-request-headers=Authorization,X-Real-IP remove-headers=x-debug-*", task(t, "app", mirror)))
	n.expect("a.example/", "<inner/>|X-Tenant: shop|Proto: wss|!Proto: http|X-Forwarded-Host: a.example|!forged|!X-Real|!X-Debug",
		"X-Tenant: forged", "X_Tenant: forged", "X.Forwarded.Tls.Client.Subject: forged", "Authorization: forged", "Connection: X-Tenant")
}

// A rule that matches the length of a body must not turn that body into a second request.
func TestHeaderRulesKeepTheLength(t *testing.T) {
	n := newNode(t)
	n.serve(service("a", "host=a.example tls=off request-header.Content_Length=1", task(t, "app", mirror)))
	got := textOf(n.client().Post("http://a.example/", "text/plain", strings.NewReader("order")))
	if !strings.Contains(got, "Content-Length: 5") {
		t.Errorf("the task has got no length: %s", got)
	}
}

func TestUsersInALabel(t *testing.T) {
	n := newNode(t)
	n.put(routing.State{Secrets: map[string][]byte{"more": []byte("md5:$1$y9AnV/3Y$M2AmJahGN7N5E4B8vRApK.")}, Services: []routing.Service{
		service("a", "host=a.example tls=off auth=more users=apr:$apr1$BDsVIEfc$uVSIwVzoNi4yKnLIqe.kc/,sha:{SHA}0nofEXcSAJSXFLGvmfBIpBb11vQ=", task(t, "app", mirror)),
	}})
	for _, user := range []string{"apr", "sha", "md5"} {
		for password, want := range map[string]string{"right": "=200", "wrong": "=401"} {
			n.expect("a.example/", want, "Authorization: Basic "+base64.StdEncoding.EncodeToString([]byte(user+":"+password)))
		}
	}
}

func TestRestrictionsCoverOtherSpellings(t *testing.T) {
	n, app := newNode(t), task(t, "app", mirror)
	n.serve(service("a", "host=a.example tls=off admin.path=/admin admin.block=true open.path=/admin/Open page.path=/page page.match=exact "+
		"page.allow=192.0.2.0/24 wp.path=/WP-login wp.match=prefix wp.block=true own.path=/ADMIN", app),
		service("b", "host=a.example tls=off path=/staff users=ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=", task(t, "staff", says("staff"))),
		service("c", "host=*.example tls=off", app), service("d", "host=d.example tls=off path=/admin block=true", app))
	for _, path := range []string{
		"/Admin", "/aDMIN/x", "/%41dmin", "/%2561dmin", "/admin%252Fx", "//Admin", "/./Admin", "/Admin;x", "/admin.", "/admin%20/x", "/admin%00",
		"/admin%3Fx", "/Admin/../x", "/x/../Admin", "/x/%252e%252e/admin", "/adm%C4%B1n", "/Page", "/page/", "/wp-LOGIN.php",
	} {
		n.expect("a.example"+path, "=403")
	}
	for _, path := range []string{"/Admins", "/x/Admin", "/admin.css", "/Page/x", "/admin/Open", "/ADMIN", "/100%25"} {
		n.expect("a.example"+path, "<a.example"+path+">")
	}
	n.expect("d.example/Admin", "=403")
	n.expect("a.example/Staff", "=401")
	login := "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte("ann:password"))
	n.expect("a.example/Staff", "<a.example/Staff>", login) // the service is still that of the route for /
}
