package forward

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meshd/meshd/internal/h2"
	"github.com/meshd/meshd/meshd/api/audit"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/feature"
	"github.com/meshd/meshd/meshd/features/forward/forwardapi"
)

const (
	// maxConnections limits the connections through one manager. It leaves half of a node's tunnels for other uses.
	maxConnections = 500
	// window is how many bytes of one connection may wait for a slow task.
	window = 512 << 10
	// A session is closed if it is silent for pingTime, and then does not respond to a ping for as long.
	pingTime = time.Minute
)

// sessions serves the sessions of a manager. They need no leader. The audit log gets a line for each connection when it opens.
type sessions struct {
	feature.API
	connections atomic.Int32
}

func routes(api feature.API) []wire.Route {
	h := &sessions{API: api}
	return []wire.Route{
		member.HandleRaw(api.Node, forwardapi.Session.Spec, h.serve),
		member.HandleRaw(api.Node, forwardapi.Wake.Spec, serveWake),
	}
}

func (h *sessions) serve(w http.ResponseWriter, r *http.Request, _ member.Control) error {
	if r.Header.Get("Upgrade") != forwardapi.Protocol { // a web page cannot set it, and the dashboard removes it
		return fault.Invalid("this request needs the header \"Upgrade: %s\": use meshctl forward, without a proxy that removes the header",
			forwardapi.Protocol)
	}
	s := &session{sessions: h, first: r, id: w.Header().Get(audit.RequestID)}
	conn, err := upgrade(w)
	if err != nil {
		return err
	}
	server := &http.Server{
		Handler: s, DisableGeneralOptionsHandler: true, ErrorLog: slog.NewLogLogger(h.Log.Handler(), slog.LevelDebug),
		HTTP2: &http.HTTP2Config{
			// One more stream gets the error for the limit. A stalled connection must not use up the window of the session.
			MaxConcurrentStreams:      maxConnections + 1,
			MaxReceiveBufferPerStream: window, MaxReceiveBufferPerConnection: (maxConnections + 1) * window,
			SendPingTimeout: pingTime, PingTimeout: pingTime,
		},
	}
	<-h2.Serve(r.Context(), server, struct{ net.Conn }{conn}) // the wrapper hides TLS, which has not negotiated HTTP/2
	return nil
}

// upgrade takes a connection from the HTTP server. Clients send nothing before the response.
func upgrade(w http.ResponseWriter) (net.Conn, error) {
	conn, _, err := http.NewResponseController(w).Hijack()
	if err == nil { // if the write fails, so does the first read
		_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: "+forwardapi.Protocol+"\r\n\r\n")
	}
	return conn, err
}

// session serves one meshctl.
type session struct {
	*sessions
	// first is the request that has started the session, and id its ID.
	first *http.Request
	id    string
	// last maps the names of targets to the IDs of the tasks that got their last connections.
	last sync.Map
}

func (s *session) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	count := s.connections.Add(1)
	defer s.connections.Add(-1)
	var background sync.WaitGroup
	defer background.Wait()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	r = r.WithContext(ctx)
	r.TLS = s.first.TLS
	w.Header().Set(audit.RequestID, s.id)
	var conn net.Conn
	open := member.Unsynced(s.Node, func(w http.ResponseWriter, r *http.Request, c member.Control) (err error) {
		if count > maxConnections {
			return fault.New(http.StatusTooManyRequests, "this manager already forwards %d connections", maxConnections)
		}
		conn, err = s.open(w, r, c, &background)
		return err
	})
	s.Audit.Record(w, r, func(w http.ResponseWriter, r *http.Request) {
		if err := open(w, r); err != nil {
			wire.ReplyError(w, err)
		}
	})
	if conn != nil {
		relay(w, r, conn)
	}
}

// open checks the target of a request. For a POST, it also connects to it, and keeps it awake until the request ends.
func (s *session) open(w http.ResponseWriter, r *http.Request, c member.Control, background *sync.WaitGroup) (net.Conn, error) {
	target, err := forwardapi.ParseTarget(strings.TrimPrefix(r.URL.Path, forwardapi.Path+"/"))
	if err != nil {
		return nil, fault.Invalid("%v", err)
	}
	if r.Method != http.MethodPost {
		_, _, err := find(r.Context(), c, target.Name)
		return nil, err
	}
	wakeTime, err := keepAwake(r.Context(), c, background, target.Name, "a forwarded connection")
	if err != nil {
		return nil, err
	}
	last, _ := s.last.Load(target.Name)
	preferred, _ := last.(string)
	conn, t, err := connect(r.Context(), c, target, preferred, wakeTime)
	if err == nil {
		s.last.Store(target.Name, t.id)
		w.Header().Set(audit.Object, t.name)
	}
	if t.primaryOf != "" {
		background.Go(func() { closeWhenDemoted(r.Context(), c.Store(), t, conn) })
	}
	return conn, err
}

// relay copies between a request and a node until either ends.
func relay(w http.ResponseWriter, r *http.Request, node net.Conn) {
	defer context.AfterFunc(r.Context(), func() { node.Close() })()
	var upload sync.WaitGroup
	upload.Go(func() { _, _ = io.Copy(node, r.Body) }) // the ends of the stream notice errors
	if http.NewResponseController(w).Flush() == nil {
		_, _ = io.Copy(flushing{w}, node)
	}
	node.Close()
	r.Body.Close()
	upload.Wait()
}

// flushing sends each write at once.
type flushing struct{ w http.ResponseWriter }

func (f flushing) Write(p []byte) (int, error) {
	n, err := f.w.Write(p)
	if err == nil {
		err = http.NewResponseController(f.w).Flush()
	}
	return n, err
}
