package audit_test

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd"
	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/audit"
	"github.com/meshd/meshd/meshd/api/engine/enginetest"
	"github.com/meshd/meshd/meshd/api/nodes"
	"github.com/meshd/meshd/orchestrator/limits"
)

// lockedBuffer is a buffer that a test can read while a server writes to it.
type lockedBuffer struct {
	mu sync.Mutex
	bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.Buffer.Write(p)
}

func (b *lockedBuffer) take() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	defer b.Reset()
	return b.String()
}

func TestAuditLog(t *testing.T) {
	r := apitest.New(t)
	var log lockedBuffer
	server := api.New(api.Config{Node: r.Node, Features: meshd.Machine{}.Features(), Engine: r.Engine.Socket, Audit: &log})
	socket := filepath.Join(t.TempDir(), "audited.sock")
	enginetest.Serve(t, socket, server.Serve)
	client := apitest.ClientOf(socket)
	for _, c := range []struct {
		method, path, body string
		want               audit.Entry
	}{
		{"GET", "/services", "", audit.Entry{}},
		{"HEAD", "/_ping", "", audit.Entry{}},
		{"POST", "/v1.41/secrets/create", `{"Name":"pw","Data":"c2VjcmV0"}`, audit.Entry{Path: "/secrets/create", Name: "pw", Status: 201}},
		{"POST", "/configs/create", `{"Data":"` + strings.Repeat("AAAA", limits.Config/3) + `","Name":"large"}`, audit.Entry{Path: "/configs/create", Name: "large", Status: 201}},
		{"POST", "/configs/create", `{"Name":"` + strings.Repeat("n", 2*audit.MaxText) + `","Data":"AA=="}`, audit.Entry{Path: "/configs/create", Name: strings.Repeat("n", audit.MaxText), Status: 400,
			Error: "invalid name, only 64 [a-zA-Z0-9-_.] characters allowed, and the start and end character must be [a-zA-Z0-9]"}},
		{"DELETE", "/secrets/nope", "", audit.Entry{Path: "/secrets/nope", Status: 404, Error: "secret nope not found"}},
		{"POST", "/v1.41/containers/create?name=c9", `{"Env":["A=c2VjcmV0"]}`, audit.Entry{Path: "/containers/create", Name: "c9", Status: 201}},
		{"POST", "/v1.41/nonsense", "", audit.Entry{Path: "/nonsense", Status: 404, Error: "page not found"}},
		{"GET", "/v1.41/swarm", "", audit.Entry{Path: "/swarm", Status: 200}},
		{"GET", "/v1.41//swarm/%75nlockkey/", "", audit.Entry{Path: "/swarm/unlockkey", Status: 200}},
		{"GET", "/mesh/backup", "", audit.Entry{Path: "/mesh/backup", Status: 200}},
		{"GET", "/v1.41.2/swarm", "", audit.Entry{}},
		{"GET", "/configs", "", audit.Entry{Path: "/configs", Status: 200}},
		{"GET", "/configs/nope", "", audit.Entry{Path: "/configs/nope", Status: 404, Error: "config nope not found"}},
		{"GET", "/containers/c1/archive?path=/etc", "", audit.Entry{Path: "/containers/c1/archive", Status: 404, Error: "page not found"}},
		{"GET", "/containers/c1/export", "", audit.Entry{Path: "/containers/c1/export", Status: 404, Error: "page not found"}},
		{"HEAD", "/containers/c1/archive?path=/etc", "", audit.Entry{}},
		{"GET", "/containers/c1/json", "", audit.Entry{}},
		{"GET", "/secrets", "", audit.Entry{}},
		{"GET", "/tasks", "", audit.Entry{}},
		{"POST", "//v1.41/./services%2Fnope/update", "{}", audit.Entry{Path: "/services/nope/update", Status: 400, Error: "invalid object version '': must be a number"}},
		{"POST", "/services/s/update?version=pass=c2VjcmV0,", "{}", audit.Entry{Path: "/services/s/update", Status: 400, Error: "invalid object version 'pass=(hidden),': must be a number"}},
		{"POST", "/exec/e1/start", "hello", audit.Entry{Path: "/exec/e1/start", Status: 101}},
	} {
		req, err := http.NewRequest(c.method, "http://meshd"+c.path, strings.NewReader(c.body))
		if err != nil {
			t.Fatal(err)
		}
		if c.want.Status == http.StatusSwitchingProtocols {
			req.Header.Set("Connection", "Upgrade")
			req.Header.Set("Upgrade", "tcp")
		}
		res, err := client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		_ = res.Body.Close()
		client.CloseIdleConnections()
		text := log.take()
		for deadline := time.Now().Add(time.Minute); c.want.Path != "" && text == "" && time.Now().Before(deadline); {
			text = log.take() // meshd writes the line after the response
		}
		if c.want.Path == "" {
			if text != "" {
				t.Errorf("%s %s is in the audit log: %s", c.method, c.path, text)
			}
			continue
		}
		var got audit.Entry
		if err := json.Unmarshal([]byte(text), &got); err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		if strings.Contains(text, "c2VjcmV0") || got.Method != c.method || got.Path != c.want.Path || got.Name != c.want.Name || got.Status != c.want.Status || got.Error != c.want.Error {
			t.Errorf("%s %s: %s, want %+v", c.method, c.path, text, c.want)
		}
		if got.Who.UID == nil || *got.Who.UID != uint32(os.Getuid()) || got.Who.PID != int32(os.Getpid()) || got.Who.Cluster {
			t.Errorf("%s %s: wrong client: %s", c.method, c.path, text)
		}
	}
}

// TestTunnelRequestsAreAudited checks that requests of managers are in a node's audit log, also if
// the node rejects them.
func TestTunnelRequestsAreAudited(t *testing.T) {
	r := apitest.New(t)
	r.Engine.Containers = map[string]string{"other": `{"Id":"otherid"}`, "task": `{"Id":"taskid","Config":{"Labels":{"mesh.task":"t1"}}}`,
		"copy": `{"Id":"copyid","Name":"/copy","Image":"sha256:1","Config":{"Labels":{"mesh.task":"committed"}}}`}
	r.Engine.Images = map[string]bool{"sha256:1": true}
	var log lockedBuffer
	tasks := api.New(api.Config{Node: r.Node, Engine: r.Engine.Socket, Audit: &log}).TaskEngine()
	for _, c := range []struct {
		path   string
		status int
	}{
		{"/containers/other/exec", http.StatusForbidden},
		{"/containers/copy/exec", http.StatusForbidden}, // its labels are those of an image from docker commit
		{"/v1.41/containers/task/kill", http.StatusForbidden},
		{"/containers/../swarm/leave", http.StatusNotFound},
		{"/containers/task/exec", http.StatusNotFound}, // from the fake engine
	} {
		w := httptest.NewRecorder()
		tasks.ServeHTTP(w, httptest.NewRequest(http.MethodPost, nodes.EnginePath+c.path, strings.NewReader("{}")))
		var got audit.Entry
		if err := json.Unmarshal([]byte(log.take()), &got); err != nil {
			t.Fatalf("%s: no line in the audit log: %v", c.path, err)
		}
		if w.Code != c.status || got.Status != c.status || !got.Who.Cluster || got.Request == "" {
			t.Errorf("%s: status %d, in the audit log %+v", c.path, w.Code, got)
		}
	}
}
