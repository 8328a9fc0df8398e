package server

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/meshd/features/web/storage/message"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Session is a node's connection to a manager.
type Session struct {
	Client *rpc.Client
	// Manager is the address of the manager.
	Manager string
	// AwaitLoss returns when the node has lost its session with the manager, or when the context ends.
	AwaitLoss func(context.Context)
}

// Relay forwards the requests of this node's proxy to a manager. Only root can use its socket.
type Relay struct {
	// Connect returns the node's session with a manager. It waits until there is one.
	Connect func(context.Context) (Session, error)
	// Wake wakes a service without blocking.
	Wake   func(service, cause string)
	Logger *slog.Logger
}

const (
	// connectTimeout is how long a request waits for a session.
	connectTimeout = 10 * time.Second
	// callTimeout is how long a request may take. A LockRequest waits for up to message.MaxWait.
	callTimeout = message.MaxWait + 2*responseTimeout
	// maxRequest is the maximum size of a request in bytes.
	maxRequest = 1 << 20
)

// Serve handles requests until ctx ends.
func (r *Relay) Serve(ctx context.Context, l net.Listener) error {
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+message.PathWatch, r.stream)
	mux.HandleFunc("POST "+message.PathWrite, r.call)
	mux.HandleFunc("POST "+message.PathLock, r.call)
	mux.Handle("POST "+message.PathWake, rpc.Handler(func(_ context.Context, w message.Wake) (struct{}, error) {
		r.Wake(w.Service, w.Cause)
		return struct{}{}, nil
	}))
	s := &http.Server{
		Handler: mux, ReadHeaderTimeout: connectTimeout, ErrorLog: slog.NewLogLogger(r.Logger.Handler(), slog.LevelDebug),
		BaseContext: func(net.Listener) context.Context { return ctx },
	}
	stop := context.AfterFunc(ctx, func() { s.Close() })
	defer stop()
	if err := s.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// open reads a request and waits for a session.
func (r *Relay) open(req *http.Request) (session Session, body json.RawMessage, err error) {
	if body, err = io.ReadAll(io.LimitReader(req.Body, maxRequest+1)); err == nil && (len(body) > maxRequest || !json.Valid(body)) {
		err = rpc.Errorf(errdefs.ErrInvalidArgument, "a request must be JSON of up to %d bytes", maxRequest)
	}
	if err != nil {
		return session, nil, err
	}
	ctx, cancel := context.WithTimeout(req.Context(), connectTimeout)
	defer cancel()
	session, err = r.Connect(ctx)
	return session, body, err
}

func (r *Relay) call(w http.ResponseWriter, req *http.Request) {
	var reply json.RawMessage
	session, body, err := r.open(req)
	if err == nil {
		ctx, cancel := context.WithTimeout(req.Context(), callTimeout)
		defer cancel()
		err = session.Client.Call(ctx, session.Manager, req.URL.Path, body, &reply)
	}
	if err != nil {
		rpc.Fail(w, err)
		return
	}
	rpc.Reply(w, reply)
}

// stream relays a manager's stream of Updates until it fails or the node loses its session with that manager.
func (r *Relay) stream(w http.ResponseWriter, req *http.Request) {
	session, body, err := r.open(req)
	if err != nil {
		rpc.Fail(w, err)
		return
	}
	ctx, cancel := context.WithCancel(req.Context())
	defer cancel()
	from, err := session.Client.Open(ctx, session.Manager, req.URL.Path, body)
	if err != nil {
		rpc.Fail(w, err)
		return
	}
	defer from.Close()
	go func() {
		session.AwaitLoss(ctx)
		cancel()
	}()
	to := rpc.NewSender(w)
	for err == nil {
		var m json.RawMessage
		if err = from.Next(&m); err == nil {
			err = to.SendEncoded(rpc.Encoded(append(m, '\n')))
		}
	}
	r.Logger.Debug("certificate storage disconnected", "manager", session.Manager, "reason", err)
}
