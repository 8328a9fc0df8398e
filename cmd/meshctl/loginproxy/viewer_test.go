package loginproxy

import (
	"net/url"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/meshd/meshd/meshd/api/wire"
)

func TestRoles(t *testing.T) {
	_, address := newAPI(t).serve(t, func(c *Config) { c.Users = team(t) })
	ann, vic := newBrowser(t, address), newBrowser(t, address)
	if ann.login("ann", password) != 200 || vic.login("vic", password) != 200 {
		t.Fatal("cannot log in")
	}
	for request, viewer := range map[string]bool{
		"GET /services": true, "GET /v1.52/services/web/logs?follow=1": true, "GET /mesh/tasks/x/explain": true, "GET /nodes//n1/": true,
		"GET /mesh/nodes/n1/net/check": true, "GET /secrets/pw": true, "GET /mesh/volumes": true, "GET /mesh/volumes?size=1": false,
		"GET /swarm": false, "GET /swarm/unlockkey": false, "GET /v1.52/swarm": false, "GET /configs/app": false, "GET /mesh/backup": false,
		"GET /services/../swarm": false, "GET /services/%2e%2e/swarm": false, "GET /services%2F..%2Fswarm": false, "GET /SERVICES": false,
		"GET /containers/c/archive": false, "GET /containers/c/json": false, "GET /mesh/nodes/n1/containers/c/json": false, "GET /mesh/doctor": false,
		"POST /services/web/update": false, "DELETE /services/web": false, "PUT /services": false, "POST /mesh/nodes/n1/containers/c/exec": false,
	} {
		method, path, _ := strings.Cut(request, " ")
		if status, text := ann.call(method, "/api"+path, ""); status != 200 {
			t.Errorf("admin: %s: %d %s", request, status, text)
		}
		want := 403
		if viewer {
			want = 200
		}
		if status, text := vic.call(method, "/api"+path, ""); status != want {
			t.Errorf("viewer: %s: %d %s", request, status, text)
		}
	}
	if status, _ := ann.call("POST", "/api/v1.52/mesh/volumes/data/export/", ""); status != 403 {
		t.Errorf("an admin exports a volume: %d", status)
	}
	if status, _ := vic.call("GET", "/shell?task=web.1", ""); status != 403 {
		t.Errorf("a viewer gets a shell: %d", status)
	}
	if status, _ := newBrowser(t, address).call("GET", "/api/services", ""); status != 401 {
		t.Errorf("without a login: %d", status)
	}
}

// Events of the engine contain the commands that run in containers.
func TestViewersGetEventsOfTheSwarm(t *testing.T) {
	_, address := newAPI(t).serve(t, func(c *Config) { c.Users = team(t) })
	vic := newBrowser(t, address)
	vic.login("vic", password)
	for _, filters := range []string{"", `{"type":["service"],"scope":["local"]}`, `{"type":{"service":true}}`} {
		status, text := vic.call("GET", "/api/v1.52/events?since=1&filters="+url.QueryEscape(filters), "")
		_, query, _ := strings.Cut(text, "/events ")
		values, err := url.ParseQuery(query)
		got, filterErr := wire.DecodeFilters(values.Get("filters"))
		if status != 200 || err != nil || filterErr != nil || values.Get("since") != "1" || len(got["scope"]) != 1 || got["scope"][0] != "swarm" || (len(got["type"]) == 1) != (filters != "") {
			t.Errorf("%s: %d, the API gets %s", filters, status, text)
		}
	}
}

// secret matches the paths that viewers must never read, as the API and the engine see them, without the version prefix.
var secret = regexp.MustCompile(`(?i)^/(v\d|swarm|configs|containers|exec|images|volumes|build|session|plugins|distribution|mesh/(backup|restore|keys|shutdown|doctor|nodes/[^/]*/(v\d|containers|exec)))`)

func FuzzViewer(f *testing.F) {
	for _, seed := range []string{"services", "v1.52/tasks/x/logs", "services/../swarm", "nodes/%2e%2e/swarm", "mesh/nodes/a%2fcontainers/x", "v1.41/v1.41/swarm", "mesh/nodes/x/net/../containers/json", "/%00", "secrets//"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		u, err := url.ParseRequestURI("/" + text)
		if err != nil {
			t.Skip()
		}
		target := path.Clean("/" + u.Path)
		if !viewerMayRead(target) {
			return
		}
		sent, err := url.ParseRequestURI((&url.URL{Path: target}).EscapedPath())
		if err != nil || path.Clean(sent.Path) != target {
			t.Fatalf("%q: the API gets another path: %v, %v", target, sent, err)
		}
		if _, rest, _ := wire.SplitVersion(target); secret.MatchString(rest) {
			t.Errorf("viewers may read %q", target)
		}
	})
}
