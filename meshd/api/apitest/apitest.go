// Package apitest runs an API server for tests, with a fake Docker Engine and a fake swarm.
//
// [New] starts a server, and [Rig.Do] sends it a request. [NewCLI] runs Docker's own command-line client against a server.
package apitest

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/meshd"
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/api/engine/enginetest"
	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/meshd/features/backups/target"
	"github.com/meshd/meshd/meshd/host/ports"
	"github.com/meshd/meshd/meshd/observe"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/overlay"
)

// Rig is a server on a unix socket with its fake engine and its fake swarm.
type Rig struct {
	T       testing.TB
	Node    *membertest.Node
	Control *membertest.Control
	Engine  *enginetest.Engine
	Server  *api.Server
	Socket  string
	Client  *http.Client
	Hosts   []overlay.HostRoute // the routes that the host seems to have
}

// New starts a server. The functions in change may change its configuration.
func New(t testing.TB, change ...func(*api.Config)) *Rig {
	t.Helper()
	r := &Rig{T: t, Engine: enginetest.New(t)}
	r.Node, r.Control = membertest.New(t)
	accept := func(context.Context, string, string, any, any) error { return nil } // other managers accept every target of backups
	backups := target.New(target.Config{Store: r.Control.Store(), Proposer: r.Control, Confirm: r.Control.Barrier, Call: accept})
	r.Control.FeatureParts = []any{backups}
	c := api.Config{
		Node: r.Node, Engine: "unix://" + r.Engine.Socket, Version: "0.1.0", Logger: slog.New(slog.DiscardHandler),
		Features: meshd.Machine{}.Features(),
		Host:     fakeHost{r}, Observer: fakeObserver{}, Ports: ports.Ports{Gossip: 7946, WireGuard: 51820},
		StartHolder: func(context.Context, agent.AttachmentPlan, []string) (string, func(), error) {
			return "holder", func() {}, nil
		},
	}
	for _, f := range change {
		f(&c)
	}
	r.Server = api.New(c)
	r.Socket = filepath.Join(t.TempDir(), "meshd.sock")
	enginetest.Serve(t, r.Socket, r.Server.Serve)
	r.Client = ClientOf(r.Socket)
	return r
}

// As returns the same rig with a socket whose clients are a user.
func (r *Rig) As(u access.User) *Rig {
	r.T.Helper()
	as := *r
	as.Socket = filepath.Join(r.T.TempDir(), "user.sock")
	enginetest.Serve(r.T, as.Socket, func(ctx context.Context, l net.Listener) error { return r.Server.Serve(access.WithUser(ctx, u), l) })
	as.Client = ClientOf(as.Socket)
	return &as
}

// Create adds objects to the store.
func (r *Rig) Create(objects ...store.Object) {
	r.T.Helper()
	r.Control.Create(r.T, objects...)
}

// Change changes the store in one transaction.
func (r *Rig) Change(fn func(*store.Tx) error) {
	r.T.Helper()
	r.Control.Change(r.T, fn)
}

// ClientOf returns a client for the server on a unix socket.
func ClientOf(socket string) *http.Client {
	var d net.Dialer
	return &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return d.DialContext(ctx, "unix", socket)
		},
	}}
}

// Response is the response to a request.
type Response struct {
	t      testing.TB
	Status int
	Header http.Header
	Body   []byte
}

// Do sends a request. It encodes a body that is not a string as JSON. header consists of alternating names and
// values.
func (r *Rig) Do(method, path string, body any, header ...string) Response {
	r.T.Helper()
	var in io.Reader
	switch b := body.(type) {
	case nil:
	case string:
		in = strings.NewReader(b)
	default:
		data, err := json.Marshal(b)
		if err != nil {
			r.T.Fatal(err)
		}
		in = bytes.NewReader(data)
	}
	req, err := http.NewRequest(method, "http://docker"+path, in)
	if err != nil {
		r.T.Fatal(err)
	}
	for i := 0; i+1 < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	res, err := r.Client.Do(req)
	if err != nil {
		r.T.Fatal(err)
	}
	defer res.Body.Close()
	data, err := io.ReadAll(res.Body)
	if err != nil {
		r.T.Fatal(err)
	}
	return Response{r.T, res.StatusCode, res.Header, data}
}

// Want checks the status, and that the body, or the message of an error, contains text.
func (a Response) Want(status int, text string) Response {
	a.t.Helper()
	if a.Status != status {
		a.t.Fatalf("status %d, want %d: %s", a.Status, status, a.Body)
	}
	if status >= http.StatusBadRequest {
		var m struct{ Message string }
		if err := json.Unmarshal(a.Body, &m); err != nil || m.Message == "" {
			a.t.Fatalf("the error body is %q", a.Body)
		}
		if !strings.Contains(m.Message, text) {
			a.t.Fatalf("message %q, want %q in it", m.Message, text)
		}
	} else if !strings.Contains(string(a.Body), text) {
		a.t.Fatalf("body %q, want %q in it", a.Body, text)
	}
	return a
}

// Decode decodes a response in JSON.
func Decode[T any](a Response) T {
	a.t.Helper()
	var v T
	if err := json.Unmarshal(a.Body, &v); err != nil {
		a.t.Fatalf("decode %q: %v", a.Body, err)
	}
	return v
}

// SortedWords returns the words of s in alphabetical order.
func SortedWords(s string) []string {
	words := strings.Fields(s)
	slices.Sort(words)
	return words
}

// fakeHost has the routes of its rig, and no firewall.
type fakeHost struct{ rig *Rig }

// Routes implements api.Host.
func (h fakeHost) Routes() ([]overlay.HostRoute, error) { return h.rig.Hosts, nil }

// MeshSubnet implements api.Host.
func (fakeHost) MeshSubnet([]netip.Prefix) (netip.Prefix, error) {
	return netip.ParsePrefix("10.254.0.0/16")
}

// AllowNodes implements api.Host.
func (fakeHost) AllowNodes([]netip.Addr) error { return nil }

// HasDockerSocket implements api.Host.
func (fakeHost) HasDockerSocket() bool { return false }

// fakeObserver returns results that contain its arguments.
type fakeObserver struct{}

// Metrics implements dataplane.Observer.
func (fakeObserver) Metrics() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "meshd_up 1\n") })
}

// Check implements dataplane.Observer.
func (fakeObserver) Check(context.Context) (observe.Report, error) {
	return observe.Report{Node: "node1id", Differences: []observe.Difference{{What: "route"}}}, nil
}

// Flows implements dataplane.Observer.
func (fakeObserver) Flows(_ context.Context, service string, all bool) ([]observe.Flow, error) {
	if all {
		service += " and closed ones"
	}
	return []observe.Flow{{Service: service}}, nil
}

// Links implements dataplane.Observer.
func (fakeObserver) Links() []report.Peer { return nil }

// Activity implements dataplane.Observer.
func (fakeObserver) Activity(context.Context) (observe.Activity, error) {
	return observe.Activity{Load: observe.Load{Load1: 1.5}}, nil
}

// Trace implements dataplane.Observer.
func (fakeObserver) Trace(_ context.Context, from, to string) (observe.Trace, error) {
	if from == "nobody" {
		return observe.Trace{}, rpc.Errorf(errdefs.ErrNotFound, "no container nobody")
	}
	return observe.Trace{From: from, To: to}, nil
}
