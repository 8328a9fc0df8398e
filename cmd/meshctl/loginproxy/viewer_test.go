package loginproxy

import (
	"bufio"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"path"
	"reflect"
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
		"GET /mesh/stacks/shop/history": true, "GET /mesh/logs?stack=shop": true, "GET /mesh/policy": true, "GET /mesh/volume-operations": true,
		"POST /mesh/stacks/shop/rollback": false, "POST /mesh/volumes/data/backup": false, "POST /mesh/volumes/data/restore": false,
		"GET /mesh/volume-backups?volume=data": false, "GET /mesh/policy/suggest": false,
		"GET /mesh/stacks/shop/history?diff=2": false, "GET /mesh/drafts/d/services": false, "GET /volumes/data": false,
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

func TestViewersReadNoPasswords(t *testing.T) {
	const spec = `{"Labels":{"mesh.http.host":"shown","mesh.http.traefik-1.users":"sesame"},"Env":["TOKEN=shown"],"DNSConfig":{"Options":["shown"]},
		"Mounts":[{"VolumeOptions":{"DriverConfig":{"Options":{"type":"shown","o":"sesame"}}}}],"LogDriver":{"Options":{"x":"sesame"}},
		"Networks":[{"DriverOpts":{"x":"sesame"}}]}`
	const object = `{"Spec":` + spec + `,"PreviousSpec":` + spec + `,"Status":{"Err":"data: pass=sesame: shown"},"Index":9007199254740993}`
	a := newAPI(t)
	a.HandleFunc("/v1.52/", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		io.WriteString(w, r.FormValue("reply"))
	})
	_, address := a.serve(t, func(c *Config) { c.Users = team(t) })
	ann, vic := newBrowser(t, address), newBrowser(t, address)
	ann.login("ann", password)
	vic.login("vic", password)
	for _, route := range viewerPaths {
		for _, reply := range []string{object, "[]", "null", "[" + object + "," + object + "]"} {
			target := "/api/v1.52" + route + "?reply=" + url.QueryEscape(reply)
			if _, got := ann.call("GET", target, ""); got != reply {
				t.Fatalf("%s: an admin gets %s", route, got)
			}
			_, got := vic.call("GET", target, "")
			if want := strings.ReplaceAll(reply, "sesame", "(hidden)"); !reflect.DeepEqual(decode(t, got), decode(t, want)) {
				t.Fatalf("%s: a viewer gets %s, want %s", route, got, want)
			}
		}
	}
	for filter, want := range map[string]int{"mesh.http.users=guess": 403, "mesh.http.users": 200, "tier=web": 200} {
		if got, _ := vic.call("GET", "/api/services?filters="+url.QueryEscape(`{"label":["`+filter+`"]}`), ""); got != want {
			t.Errorf("filter %s: got %d, want %d", filter, got, want)
		}
	}
	if copyHidden(bufio.NewWriter(io.Discard), bufio.NewReader(strings.NewReader("[{}"))) == nil {
		t.Error("a truncated list passes as complete")
	}
}

func decode(t *testing.T, text string) (v any) {
	dec := json.NewDecoder(strings.NewReader(text))
	dec.UseNumber()
	if err := dec.Decode(&v); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return v
}
