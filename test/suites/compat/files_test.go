package compat

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/cmd/meshctl/dashboard"
	"github.com/meshd/meshd/meshd/access/credential"
	"github.com/meshd/meshd/meshd/host/firewall"
	"github.com/meshd/meshd/meshd/host/ports"
	"github.com/meshd/meshd/meshd/observe/connections"
	"github.com/meshd/meshd/orchestrator/logs"
	"github.com/meshd/meshd/orchestrator/logs/kept"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/attach"
	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/test/support/stored"
)

var quiet = slog.New(slog.DiscardHandler)

// stateFiles has a test for each entry of a state directory, or nil with the reason why it needs none here.
var stateFiles = map[string]func(t *testing.T, r recording, path string){
	// TestNodes opens these.
	"membership.json": nil, "certificates": nil, "raft": nil, "agent": nil, "wireguard.json": nil, "volumes.json": nil,
	// These hold files that containers mount, or count by their existence.
	"resolv.conf": nil, "tasks": nil, "had-ebpf": nil,
	// Only releases up to 0.7 read this one.
	"docker-user": nil,
	// Only a node with a real network opens this one. TestStoredPairs in package overlay has its content.
	"pairs.json": nil,
	// The node makes these again if it cannot read them.
	"images": nil, "trial.json": nil,

	"nodes.json":        testFirewall,
	"driver":            testDriver,
	"local-policy.json": testPolicy,
	"connections.json":  testConnections,
	"logs":              testLogs,
}

func TestStateFiles(t *testing.T) {
	eachRecording(t, "node1", func(t *testing.T, r recording) {
		for _, path := range must(filepath.Glob(r.path("node?/meshd/*"))) {
			test, known := stateFiles[filepath.Base(path)]
			if !known {
				t.Errorf("no test opens %s", strings.TrimPrefix(path, r.dir))
			} else if test != nil {
				at(t, r.time, func(t *testing.T) { test(t, r, path) })
			}
		}
	})
}

func testFirewall(t *testing.T, r recording, path string) {
	var open overlay.NodePorts
	f := firewall.New(firewall.Config{File: path, Open: func(p overlay.NodePorts) error { open = p; return nil }, Logger: quiet})
	f.Join(ports.Default(), nil)
	for _, n := range answer[[]swarm.Node](r, "/nodes") {
		if !slices.Contains(open.From, netip.MustParseAddr(n.Status.Addr)) {
			t.Errorf("the firewall admits %v, want also %s", open.From, n.Status.Addr)
		}
	}
}

// testDriver removes a network that does not exist, so that the driver writes all that it has read.
func testDriver(t *testing.T, _ recording, path string) {
	file := filepath.Join(path, "engine-networks.json")
	before := stored.InJSON(t, "driver", must(os.ReadFile(file)))
	sockets := must(os.MkdirTemp("", "driver")) // that of the test may be too long for a socket
	defer os.RemoveAll(sockets)
	d := must(attach.New(attach.Config{Socket: filepath.Join(sockets, "driver.sock"), Dir: path}))
	defer d.Close()
	check(os.Remove(file))
	body := strings.NewReader(`{"NetworkID":"x"}`)
	request := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/NetworkDriver.DeleteNetwork", body)
	d.Handler().ServeHTTP(httptest.NewRecorder(), request)
	stored.Allowed{Lost: anyOf(`\.(Open|ChecksPorts)$`)}.Check(t, before, stored.InJSON(t, "driver", must(os.ReadFile(file))))
}

func testPolicy(t *testing.T, _ recording, path string) {
	file := must(os.ReadFile(path))
	var s policy.State
	check(json.Unmarshal(file, &s))
	stored.Allowed{}.Check(t, stored.InJSON(t, "policy", file), stored.InJSON(t, "policy", must(json.Marshal(s))))
}

func testConnections(t *testing.T, _ recording, path string) {
	var file struct{ Learned json.RawMessage }
	check(json.Unmarshal(must(os.ReadFile(path)), &file))
	read := connections.Open(path, quiet).Learned(time.Time{}).Entries
	stored.Allowed{}.Check(t, stored.InJSON(t, "connection", file.Learned), stored.InJSON(t, "connection", must(json.Marshal(read))))
}

// noContainers is an engine without containers.
type noContainers struct{ kept.Engine }

func (noContainers) Containers(context.Context) ([]kept.Container, error) { return nil, nil }

// testLogs reads the log of the removed service, which ran on the worker.
func testLogs(t *testing.T, _ recording, path string) {
	if !strings.Contains(path, "node2") {
		return
	}
	s := kept.New(path, noContainers{}, quiet)
	defer s.Close()
	var text []byte
	query := logs.Query{Names: []string{"brief"}, Stdout: true, Stderr: true, Tail: -1}
	check(s.Search(t.Context(), query, func([]logs.Service) error { return nil }, func(e logs.Entry) error {
		text = append(text, e.Data...)
		return nil
	}))
	if !strings.Contains(string(text), "8080") {
		t.Errorf("the log is %q, want the server's first line", text)
	}
}

// checkCredentials checks that the cluster knows the users by the files that meshctl has written.
func (r recording) checkCredentials(t *testing.T, v *store.View) {
	t.Helper()
	for dir, role := range map[string]string{"meshctl/ann/": "deployer", "meshctl/login/": "operator"} {
		if !r.has(dir) {
			continue
		}
		pair := must(tls.X509KeyPair(r.read(dir+"cert.pem"), r.read(dir+"key.pem")))
		if c := credential.OfCertificate(pair.Leaf).Find(v); c == nil || c.Role != role || !slices.Equal(c.Stacks, []string{"shop"}) {
			t.Errorf("%s has the credential %+v, want a %s of shop", dir, c, role)
		}
		if ca := credential.API(v).CA; strings.TrimSpace(ca) != r.text(dir+"ca.pem") {
			t.Errorf("%s trusts another authority than the cluster's, which is %q", dir, ca)
		}
	}
}

func TestDashboardFiles(t *testing.T) {
	eachRecording(t, "meshctl/dashboard", func(t *testing.T, r recording) { at(t, r.time, r.testDashboard) })
}

func (r recording) testDashboard(t *testing.T) {
	_, fingerprint, err := dashboard.OwnCertificate(r.path("meshctl/dashboard/certificate.pem"))
	if want := r.text("printed/dashboard-fingerprint"); err != nil || fingerprint != want {
		t.Errorf("the certificate has the fingerprint %s, want %s: %v", fingerprint, want, err)
	}
	users := dashboard.UsersIn(r.path("meshctl/dashboard"))
	list := "USER ROLE"
	for _, u := range must(users.List()) {
		list += fmt.Sprintf(" %s %s", u.Name, strings.TrimSuffix(string(u.Role)+" of "+u.Stacks, " of "))
	}
	if want := strings.Join(strings.Fields(r.text("printed/dashboard-users")), " "); list != want {
		t.Errorf("the users are %q, want %q", list, want)
	}
	noCluster := func(context.Context) (net.Conn, error) { return nil, errors.New("there is no cluster") }
	body := strings.NewReader(fmt.Sprintf(`{"user":"ann","password":%q}`, password))
	login, w := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "http://localhost/session", body), httptest.NewRecorder()
	login.Header = http.Header{"X-Meshd-Dashboard": {"1"}, "Origin": {"http://localhost"}, "Content-Type": {"application/json"}}
	dashboard.New(dashboard.Config{Users: users, Dial: noCluster, Log: quiet}).ServeHTTP(w, login)
	if w.Code != http.StatusOK {
		t.Errorf("the login has status %d: %s", w.Code, w.Body)
	}
}
