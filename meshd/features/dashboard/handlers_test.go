package dashboard_test

import (
	"bufio"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/meshd/features/dashboard"
	"github.com/meshd/meshd/meshd/features/dashboard/dashboardapi"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestDashboardFiles(t *testing.T) {
	r := apitest.New(t)
	for _, path := range []string{"/mesh/dashboard/", "/mesh/dashboard/index.html", "/v1.41/mesh/dashboard"} {
		a := r.Do(http.MethodGet, path, nil).Want(http.StatusOK, "<!doctype html>")
		if policy := a.Header.Get("Content-Security-Policy"); !strings.Contains(policy, "frame-ancestors 'none'") {
			t.Errorf("%s: content security policy %q", path, policy)
		}
	}
	r.Do(http.MethodGet, "/mesh/dashboard/assets/nope.js", nil).Want(http.StatusNotFound, "page not found")
}

// event is a server-sent event with its data.
type event struct {
	name string
	data struct {
		Objects map[string]struct {
			ID, Name string
			Running  int
		}
		Gone []string
	}
}

// readEvent reads the next event of a stream.
func readEvent(t *testing.T, in *bufio.Scanner) (e event) {
	t.Helper()
	for in.Scan() {
		field, value, _ := strings.Cut(in.Text(), ": ")
		switch field {
		case "event":
			e.name = value
		case "data":
			if err := json.Unmarshal([]byte(value), &e.data); err != nil {
				t.Fatal(err)
			}
		case "":
			if e.name != "" {
				return e
			}
		}
	}
	t.Fatalf("the stream has ended: %v", in.Err())
	return e
}

func TestDashboardLive(t *testing.T) {
	r := apitest.New(t)
	service := &store.Service{SpecVersion: 1}
	service.ID, service.Spec.Name = "webid", "web"
	task := membertest.RunningTask(service, 1)
	r.Create(service, task)
	for _, encoding := range []string{"identity", "gzip"} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://meshd"+dashboardapi.Live.Path, nil)
		if err != nil {
			t.Fatal(err)
		}
		if encoding == "identity" { // the client asks for gzip by itself, and decompresses the response
			req.Header.Set("Accept-Encoding", encoding)
		}
		res, err := r.Client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		if res.Uncompressed != (encoding == "gzip") || res.Header.Get("Content-Type") != "text/event-stream" {
			t.Errorf("%s: headers %v", encoding, res.Header)
		}
		lines := bufio.NewScanner(res.Body)
		lines.Buffer(nil, 1<<20)
		first := readEvent(t, lines)
		if first.name != "state" || first.data.Objects["service/webid"].Running != 1 || first.data.Objects["node/node1id"].Name != "node1" {
			t.Errorf("%s: %+v", encoding, first)
		}
		secret := &store.Secret{}
		secret.ID, secret.Spec.Name, secret.Spec.Data = encoding, encoding, []byte("opensesame")
		r.Create(secret)
		if e := readEvent(t, lines); e.name != "change" || e.data.Objects["secret/"+encoding].Name != encoding {
			t.Errorf("%s: %+v", encoding, e)
		}
		res.Body.Close()
	}
	res, err := r.Client.Get("http://meshd" + dashboardapi.Live.Path + "?service=web")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if e := readEvent(t, bufio.NewScanner(res.Body)); len(e.data.Objects) != 1 || e.data.Objects["task/"+task.ID].Name != "web.1" {
		t.Errorf("tasks of web: %+v", e)
	}
	r.Do(http.MethodGet, dashboardapi.Live.Path+"?service=nope", nil).Want(http.StatusNotFound, "service nope not found")
	r.Node.SetState(swarm.LocalNodeStateActive, nil)
	r.Do(http.MethodGet, dashboardapi.Live.Path, nil).Want(http.StatusServiceUnavailable, "not a swarm manager")
}

func TestDashboardActivity(t *testing.T) {
	r := apitest.New(t)
	node := httptest.NewServer(r.Server)
	defer node.Close()
	r.Control.Tunnels = membertest.Tunnels{"node1id": strings.TrimPrefix(node.URL, "http://")}
	res, err := r.Client.Get("http://meshd" + dashboardapi.Activity.Path)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	lines := bufio.NewScanner(res.Body)
	for lines.Scan() {
		text, found := strings.CutPrefix(lines.Text(), "data: ")
		if !found {
			continue
		}
		var got dashboard.Activity
		if err := json.Unmarshal([]byte(text), &got); err != nil {
			t.Fatal(err)
		}
		if got.Nodes["node1id"].Load1 != 1.5 || got.Nodes["node2id"].Error == "" || got.Edges == nil {
			t.Errorf("got %s", text)
		}
		return
	}
	t.Errorf("the stream has ended: %v", lines.Err())
}
