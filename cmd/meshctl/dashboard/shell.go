package dashboard

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"
	"github.com/google/shlex"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/fault"
)

const (
	// maxInput is the maximum size of a message from the browser, such as pasted text, in bytes.
	maxInput = 1 << 20
	// pingInterval keeps proxies from closing an idle terminal's connection.
	pingInterval = 20 * time.Second
)

// serveShell runs a command in a task and connects it to a terminal in the browser.
func (s *Server) serveShell(w http.ResponseWriter, r *http.Request, u User) error {
	query := r.URL.Query()
	command, err := shlex.Split(query.Get("command"))
	if err != nil {
		return fault.Invalid("command: %v", err)
	}
	// Server.check has verified the origin.
	socket, err := websocket.Accept(w, r, &websocket.AcceptOptions{InsecureSkipVerify: true, Subprotocols: []string{shellProtocol}})
	if err != nil {
		return nil //nolint:nilerr // Accept has answered
	}
	socket.SetReadLimit(maxInput)
	s.Log.Info("shell", "user", u.Name, "task", query.Get("task"), "command", command)
	s.connect(r.Context(), u, socket, query, command)
	return nil
}

// connect runs the command until it exits or the browser disconnects. The last message carries the exit status or an error.
func (s *Server) connect(ctx context.Context, u User, socket *websocket.Conn, query url.Values, command []string) {
	ctx, cancel := context.WithCancel(ctx)
	var background sync.WaitGroup
	defer background.Wait()
	defer cancel()
	defer socket.CloseNow() //nolint:errcheck // it may be closed already
	var last any
	if t, err := s.start(ctx, u, query, command); err != nil {
		last = map[string]string{"error": err.Error()}
	} else {
		background.Go(func() { t.readInput(ctx, socket) })
		background.Go(func() { keepAlive(ctx, socket) })
		last = t.copyOutput(ctx, socket)
	}
	if wsjson.Write(ctx, socket, last) == nil {
		_ = socket.Close(websocket.StatusNormalClosure, "") // waits for the browser, which may have disconnected
	}
}

// start starts the command for a terminal of the size in the query.
func (s *Server) start(ctx context.Context, u User, query url.Values, command []string) (*shellTerminal, error) {
	api, err := s.client(u, "")
	if err != nil {
		return nil, err
	}
	task, err := meshapi.Through(asUser{s.api, u}).AwakeTask(ctx, api, query.Get("task"))
	if err != nil {
		return nil, err
	}
	engine, err := s.client(u, endpoint.NodesPath+task.NodeID)
	if err != nil {
		return nil, err
	}
	return newTerminal(ctx, engine, task.Status.ContainerStatus.ContainerID, command, terminalSize{Cols: number(query.Get("cols")), Rows: number(query.Get("rows"))})
}

// client returns a user's client for the API below a path. It keeps no idle connections.
func (s *Server) client(u User, path string) (*client.Client, error) {
	prefix, headers := u.identity()
	return client.New(client.WithHost("tcp://meshd"+prefix+path), client.WithHTTPHeaders(headers), client.WithAPIVersion(s.APIVersion),
		client.WithHTTPClient(&http.Client{Transport: &http.Transport{DialContext: s.api.DialContext, DisableKeepAlives: true}}))
}

// number parses a numeric query parameter. It returns zero if text is not a number.
func number(text string) uint {
	n, _ := strconv.ParseUint(text, 10, 16)
	return uint(n)
}

// keepAlive pings the browser, and disconnects it if no pong arrives within writeTimeout.
func keepAlive(ctx context.Context, socket *websocket.Conn) {
	tick := time.NewTicker(pingInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			answer, cancel := context.WithTimeout(ctx, writeTimeout)
			err := socket.Ping(answer)
			cancel()
			if err != nil {
				_ = socket.CloseNow() // it may be closed already
				return
			}
		}
	}
}
