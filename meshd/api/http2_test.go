package api_test

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/credential"
	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/api/apitest"
)

// overHTTP2 returns a rig whose client begins with HTTP/2.
func overHTTP2(r *apitest.Rig) *apitest.Rig {
	transport := &http.Transport{Protocols: &http.Protocols{}, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", r.Socket)
	}}
	transport.Protocols.SetUnencryptedHTTP2(true)
	r.T.Cleanup(transport.CloseIdleConnections)
	second := *r
	second.Client = &http.Client{Transport: transport}
	return &second
}

type lines chan string

func (l lines) Write(line []byte) (int, error) {
	l <- string(line)
	return len(line), nil
}

func TestHTTP2PassesTheSameHandler(t *testing.T) {
	audited := make(lines, 20)
	r := overHTTP2(apitest.New(t, func(c *api.Config) { c.Audit = audited }))
	r.Do("GET", "/v1.41/services", nil).Want(200, "[]")
	r.Do("POST", "/containers/prune", nil, "Content-Type", "application/grpc").Want(200, "Spared") // the guard has added a filter
	if line := <-audited; !strings.Contains(line, "/containers/prune") {
		t.Errorf("the audit log has %s", line)
	}
	r.Engine.Reset()
	r.Do("GET", "/containers/c1/attach/ws", nil).Want(400, "needs HTTP/1.1")
	r.Do("POST", "/exec/e/start", `{}`).Want(400, "needs HTTP/1.1")
	r.Do("POST", "/swarm/odd", nil, "Content-Type", "application/grpc").Want(404, "page not found")
	wrong := "Bearer " + credential.TokenPrefix + "wrong"
	r.Do("POST", "/moby.buildkit.v1.Control/Solve", nil, "Content-Type", "application/grpc", "Authorization", wrong).Want(401, "")
	if seen := r.Engine.Requests(); len(seen) > 0 {
		t.Errorf("the engine got %q", seen)
	}
}

func TestRestrictedUsersGetNoHTTP2(t *testing.T) {
	r := apitest.New(t).As(access.User{Name: "ann", Role: access.Deployer, Stacks: []string{"shop"}})
	r.Do("POST", "/moby.buildkit.v1.Control/Solve", nil, "Content-Type", "application/grpc").Want(403, "")
	r.Do("GET", "/new/route", nil).Want(403, "")
	req, _ := http.NewRequestWithContext(t.Context(), "GET", "http://docker/_ping", nil)
	if res, err := overHTTP2(r).Client.Do(req); err == nil {
		res.Body.Close()
		t.Errorf("got %s in %s, want no connection", res.Status, res.Proto)
	}
}

// The input may arrive before the response, and the client need not ask for an upgrade.
func TestInputWithoutUpgrade(t *testing.T) {
	conn, err := new(net.Dialer).DialUnix(t.Context(), "unix", nil, &net.UnixAddr{Name: apitest.New(t).Socket})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	_, _ = io.WriteString(conn, "POST /v1.41/exec/1/start HTTP/1.1\r\nHost: docker\r\nContent-Length: 2\r\n\r\n{}knock")
	_ = conn.CloseWrite()
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if got, err := io.ReadAll(res.Body); res.StatusCode != http.StatusOK || string(got) != "hello\nKNOCK" {
		t.Errorf("got %s, %q, %v; want 200 and the input in capitals", res.Status, got, err)
	}
}
