// Package enginetest provides a fake Docker Engine for tests.
package enginetest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// defaultDisk is the default response to /system/df.
const defaultDisk = `{"LayersSize":100,
	"Images":[{"Id":"i1","Containers":1,"Size":60,"SharedSize":10},{"Id":"i2","Containers":0,"Size":50,"SharedSize":10},{"Id":"i3","Containers":-1,"Size":9}],
	"Containers":[{"Id":"c1","State":"running","SizeRw":3},{"Id":"c2","State":"exited","SizeRw":4}],
	"Volumes":[{"Name":"v1","UsageData":{"RefCount":1,"Size":7}},{"Name":"v2","UsageData":{"RefCount":0,"Size":8}},{"Name":"v3","UsageData":{"RefCount":0,"Size":-1}},{"Name":"v4"}],
	"BuildCache":[{"ID":"b1","InUse":true,"Size":1},{"ID":"b2","Size":2},{"ID":"b3","Shared":true,"Size":60}]}`

// Engine is a fake Docker Engine. Tests set its fields before they send requests.
type Engine struct {
	Socket string
	// Version is the latest supported version of the API. The default is 1.41.
	Version wire.Version
	// Oldest is the oldest supported version of the API. The default is 1.25.
	Oldest wire.Version
	// Disk is the response to /system/df. The default is defaultDisk.
	Disk string
	// Volumes maps the names of unused volumes to their labels.
	Volumes map[string]map[string]string
	mu      sync.Mutex
	seen    []string // method, path and query of each request
	Bodies  []string
	// Networks are the networks in responses to /networks.
	Networks []map[string]any
	// Containers maps the names or IDs of containers to responses to /containers/{id}/json.
	Containers map[string]string
	// Listed is the response to /containers/json. By default, the list contains the container c1.
	Listed string
	// Events are sent to clients of /events.
	Events chan string
	// Past are events that are sent to clients of /events with the parameter since or until.
	Past []string
	// Registry handles /distribution. If it is nil, these requests get no response.
	Registry func(w http.ResponseWriter)
	// Connected makes requests that connect or disconnect a container succeed.
	Connected bool
	// Images contains the names of the engine's images. They have the labels of a container of the task "committed".
	Images map[string]bool
	// Built maps the names of further images to responses to /images/{name}/json. If it is set, tagging succeeds.
	Built map[string]string
}

// New starts an engine, which runs until the test ends.
func New(t testing.TB) *Engine {
	t.Helper()
	e := &Engine{Socket: filepath.Join(t.TempDir(), "docker.sock"), Events: make(chan string, 16)}
	e.Networks = []map[string]any{
		{"Name": "bridge", "Id": "bridgeid", "Driver": "bridge", "Scope": "local", "Labels": map[string]string{}},
		{"Name": "mine", "Id": "mineid", "Driver": "bridge", "Scope": "local", "Labels": map[string]string{}},
		{"Name": "ingress", "Id": "localingressid", "Driver": "meshd", "Scope": "local", "Labels": map[string]string{"mesh.network": "ingressid"}, "Options": map[string]string{"mesh.vni": "4096"}},
	}
	Serve(t, e.Socket, func(ctx context.Context, l net.Listener) error {
		srv := &http.Server{Handler: e, BaseContext: func(net.Listener) context.Context { return ctx }}
		go func() { <-ctx.Done(); _ = srv.Close() }()
		_ = srv.Serve(l)
		return nil
	})
	return e
}

// Requests returns the method, path and query of each request.
func (e *Engine) Requests() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return append([]string(nil), e.seen...)
}

// Reset forgets all requests.
func (e *Engine) Reset() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.seen, e.Bodies = nil, nil
}

// ServeHTTP implements http.Handler.
func (e *Engine) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	e.mu.Lock()
	e.seen = append(e.seen, r.Method+" "+r.URL.RequestURI())
	e.mu.Unlock()
	latest := cmp.Or(e.Version, wire.V(1, 41))
	w.Header().Set("Api-Version", latest.String())
	w.Header().Set("Server", "Docker/20.10.24 (linux)")
	w.Header().Set("Ostype", "linux")
	w.Header().Set("Docker-Experimental", "false")
	path := r.URL.EscapedPath()
	if v, rest, ok := wire.SplitVersion(path); ok {
		if latest.Less(v) {
			wire.Reply(w, http.StatusBadRequest, map[string]string{"message": "client version " + v.String() + " is too new"})
			return
		}
		path = rest
	}
	switch {
	case path == "/_ping":
		w.Header().Set("Builder-Version", "2")
		_, _ = io.WriteString(w, "OK")
	case path == "/version":
		wire.Reply(w, http.StatusOK, map[string]any{"Version": "20.10.24", "ApiVersion": latest.String(), "MinAPIVersion": cmp.Or(e.Oldest, wire.V(1, 25)).String(), "Os": "linux", "Arch": "amd64",
			"Components": []map[string]any{{"Name": "Engine", "Version": "20.10.24"}}})
	case path == "/info":
		wire.Reply(w, http.StatusOK, map[string]any{"ID": "ENGINE", "Name": "node1", "Containers": 3, "HttpProxy": "http://me:sesame@proxy.example", "DockerRootDir": "/var/lib/docker", "Swarm": map[string]any{"LocalNodeState": "inactive"}})
	case path == "/networks":
		wire.Reply(w, http.StatusOK, e.list(r))
	case strings.HasPrefix(path, "/networks/") && r.Method == http.MethodGet:
		e.network(w, strings.TrimPrefix(path, "/networks/"))
	case path == "/containers/prune": // it shows which labels would spare a container
		f, _ := wire.PruneFilters(r.FormValue("filters"))
		wire.Reply(w, http.StatusOK, map[string][]string{"Spared": f["label!"]})
	case path == "/networks/prune":
		if err := r.ParseForm(); err != nil || len(r.PostForm) > 0 { // the engine would ignore the query
			panic(fmt.Sprintf("meshd did not remove the form in the body: %v, %v", r.PostForm, err))
		}
		wire.Reply(w, http.StatusOK, map[string]any{"NetworksDeleted": []string{"mine"}})
	case path == "/volumes", strings.HasPrefix(path, "/volumes/") && path != "/volumes/create":
		e.volume(w, r, strings.TrimPrefix(path, "/volumes"))
	case path == "/system/df":
		_, _ = io.WriteString(w, cmp.Or(e.Disk, defaultDisk))
	case path == "/events":
		e.stream(w, r)
	case strings.HasPrefix(path, "/distribution/"):
		e.distribution(w, r)
	case e.Built != nil && strings.HasSuffix(path, "/tag"):
		w.WriteHeader(http.StatusCreated)
	case e.Built[strings.TrimSuffix(strings.TrimPrefix(path, "/images/"), "/json")] != "":
		_, _ = io.WriteString(w, e.Built[strings.TrimSuffix(strings.TrimPrefix(path, "/images/"), "/json")])
	case strings.HasPrefix(path, "/images/"):
		if name := strings.TrimSuffix(strings.TrimPrefix(path, "/images/"), "/json"); !e.Images[name] {
			wire.Reply(w, http.StatusNotFound, map[string]string{"message": "No such image: " + name})
			return
		}
		wire.Reply(w, http.StatusOK, map[string]any{"Id": "sha256:1", "Config": map[string]any{"Labels": map[string]string{netopt.Task: "committed"}}})
	case path == "/containers/json" && e.Listed != "":
		_, _ = io.WriteString(w, e.Listed)
	case path == "/containers/json":
		fmt.Fprintf(w, `[{"Id":"c1","SizeRw":12345678901234567,"Filters":%q,"NetworkSettings":{"Networks":{"bridge":{"NetworkID":"bridgeid"},"ingress":{"NetworkID":"localingressid","IPAddress":"10.255.0.9"}}}}]`, r.URL.Query().Get("filters"))
	case strings.HasPrefix(path, "/containers/") && e.Containers[strings.TrimSuffix(strings.TrimPrefix(path, "/containers/"), "/json")] != "":
		_, _ = io.WriteString(w, e.Containers[strings.TrimSuffix(strings.TrimPrefix(path, "/containers/"), "/json")])
	case path == "/containers/newid/json", path == "/containers/freeid/json":
		fmt.Fprintf(w, `{"Id":%q}`, strings.Split(path, "/")[2])
	case path == "/containers/c1/json":
		fmt.Fprint(w, `{"Id":"c1","Config":{"Labels":{"x":"\"NetworkID\":\"localingressid\""}},"NetworkSettings":{"Networks":{"ingress":{"NetworkID":"localingressid"}}}}`)
	case path == "/exec/ended/start":
		if conn := e.upgrade(w, r); conn != nil {
			_ = conn.Close()
		}
	case strings.HasPrefix(path, "/exec/"):
		e.hijack(w, r)
	case path == "/containers/create", path == "/volumes/create", strings.HasPrefix(path, "/echo/"), strings.HasPrefix(path, "/networks/"):
		body, _ := io.ReadAll(r.Body)
		e.mu.Lock()
		e.Bodies = append(e.Bodies, string(body))
		e.mu.Unlock()
		if e.Connected && strings.HasPrefix(path, "/networks/") {
			return
		}
		w.WriteHeader(http.StatusCreated)
		if path == "/containers/create" {
			fmt.Fprintf(w, `{"Id":"newid","Warnings":[],"Asked":"%s %s %d"}`, r.Method, r.URL.RequestURI(), len(body))
			return
		}
		fmt.Fprintf(w, "%s %s %d", r.Method, r.URL.RequestURI(), len(body))
		for _, name := range CredentialHeaders {
			if text := r.Header.Get(name); text != "" {
				fmt.Fprintf(w, " %s=%s", name, text)
			}
		}
	default:
		wire.Reply(w, http.StatusNotFound, map[string]string{"message": "page not found"})
	}
}

func (e *Engine) distribution(w http.ResponseWriter, r *http.Request) {
	e.mu.Lock()
	registry := e.Registry
	e.mu.Unlock()
	if registry == nil {
		<-r.Context().Done()
		return
	}
	registry(w)
}

func (e *Engine) list(r *http.Request) []map[string]any {
	labelled := strings.Contains(r.URL.Query().Get("filters"), netopt.Network)
	out := []map[string]any{}
	for _, n := range e.Networks {
		if _, mesh := labelsOf(n)[netopt.Network]; !labelled || mesh {
			out = append(out, n)
		}
	}
	return out
}

func labelsOf(network map[string]any) map[string]string {
	labels, _ := network["Labels"].(map[string]string)
	return labels
}

func (e *Engine) network(w http.ResponseWriter, ref string) {
	for _, n := range e.Networks {
		if n["Name"] == ref || n["Id"] == ref {
			wire.Reply(w, http.StatusOK, n)
			return
		}
	}
	for _, n := range e.Networks {
		if id, _ := n["Id"].(string); strings.HasPrefix(id, ref) {
			wire.Reply(w, http.StatusOK, n)
			return
		}
	}
	wire.Reply(w, http.StatusNotFound, map[string]string{"message": "network " + ref + " not found"})
}

// CredentialHeaders are the headers with credentials for registries.
var CredentialHeaders = []string{"X-Registry-Auth", "X-Registry-Config"}

// TakeChanges returns the POST and DELETE requests since the last call, followed by their bodies.
func (e *Engine) TakeChanges() (out []string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, s := range e.seen {
		if strings.HasPrefix(s, "POST ") || strings.HasPrefix(s, "DELETE ") {
			out = append(out, s)
		}
	}
	for _, b := range e.Bodies {
		var v any
		if json.Unmarshal([]byte(b), &v) == nil {
			sorted, _ := json.Marshal(v)
			b = string(sorted)
		}
		out = append(out, b)
	}
	e.seen, e.Bodies = nil, nil
	return out
}

// LastRequest returns the last request and the last recorded body.
func (e *Engine) LastRequest() (request, body string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.Bodies) > 0 {
		body = e.Bodies[len(e.Bodies)-1]
	}
	return e.seen[len(e.seen)-1], body
}
