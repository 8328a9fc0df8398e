package forward

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/meshd/meshd/meshd/features/forward/forwardapi"
	"github.com/meshd/meshd/orchestrator/transport/bulk"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
)

// This file has both sides of the way from a manager to a task. Both limit their data in flight, so that a dump does not delay raft.

const (
	// dialTimeout limits the attempt to reach one task.
	dialTimeout = 10 * time.Second
	// maxReason limits the error text of a node, in bytes.
	maxReason = 300
	// statusRefused says that nothing listens on the port.
	statusRefused = http.StatusConflict
)

// refusal is an error that waiting is unlikely to end.
type refusal struct{ error }

func isRefusal(err error) bool { return errors.As(err, &refusal{}) }

// dial asks the node of a task for a stream to a port.
func dial(ctx context.Context, nodes http.RoundTripper, t task, port uint16) (net.Conn, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, dialTimeout, fmt.Errorf("no response within %v", dialTimeout))
	defer cancel()
	var conn net.Conn
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) { conn = got.Conn }})
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, fmt.Sprintf("http://%s%s/%s/%d", t.node.ID, forwardapi.Path, t.id, port), nil)
	if err != nil {
		return nil, err
	}
	req.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {forwardapi.Protocol}}
	resp, err := nodes.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	if _, upgraded := resp.Body.(io.Writer); upgraded {
		return forwardapi.Upgraded{Conn: bulk.Paced(conn), Reader: resp.Body}, nil
	}
	defer resp.Body.Close()
	reason, _ := io.ReadAll(io.LimitReader(resp.Body, maxReason)) // the status is enough
	if resp.StatusCode == statusRefused {
		return nil, refusal{fmt.Errorf("nothing listens on port %d", port)}
	}
	return nil, fmt.Errorf("%w: %q", tunnel.StatusError(resp), strings.TrimSpace(string(reason)))
}

// Dialer connects to a port of a task on this node.
type Dialer func(ctx context.Context, task string, port uint16) (*net.TCPConn, error)

// Register adds the node's handler to those of its tunnel, which only managers can call.
func Register(calls *http.ServeMux, dialTask Dialer) {
	calls.HandleFunc("POST "+forwardapi.Path+"/{task}/{port}", func(w http.ResponseWriter, r *http.Request) {
		if err := serveStream(w, r, dialTask); errors.Is(err, syscall.ECONNREFUSED) {
			w.WriteHeader(statusRefused)
		} else if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
}

func serveStream(w http.ResponseWriter, r *http.Request, dialTask Dialer) error {
	port, err := strconv.ParseUint(r.PathValue("port"), 10, 16)
	if err != nil {
		return err
	}
	socket, err := dialTask(r.Context(), r.PathValue("task"), uint16(port))
	if err != nil {
		return err
	}
	defer socket.Close()
	stream, err := upgrade(w)
	if err == nil {
		forwardapi.Node.Pipe(r.Context(), socket, bulk.Paced(stream))
	}
	return err
}
