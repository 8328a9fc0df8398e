package rpc

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/internal/h2"
)

const (
	// dialTimeout limits the TCP handshake, which a running kernel answers immediately. The TLS
	// handshake may take seconds on a busy machine, so it has the same limit as on the server.
	dialTimeout = 3 * time.Second
	// callTimeout applies to calls whose context has no deadline, and to the start of a stream.
	callTimeout = 30 * time.Second
)

var errNoAnswer = Errorf(errdefs.ErrUnavailable, "no response within %v", callTimeout)

// Client sends requests to managers. It keeps one connection per address and uses the node's
// newest certificate. It is safe for concurrent use.
type Client struct {
	tls        func(protos ...string) *tls.Config
	role       func() certs.Role
	generation func() uint64
	network    Network

	mu           sync.Mutex // protects the fields below
	transport    *h2.Transport
	transportGen uint64 // certificate generation of transport's connections
}

// NewClient returns a client that uses the node's certificate.
func NewClient(k *certs.Keeper) *Client {
	role := func() certs.Role { return k.Identity().Role }
	config := func(protos ...string) *tls.Config {
		if protos[0] == protoBulk {
			return k.NodeTLS(protos...)
		}
		if role() == certs.RoleManager {
			protos = append(protos, protoManager)
		}
		return k.ClientTLS(protos...)
	}
	return &Client{tls: config, role: role, generation: k.Generation, network: tcp{}}
}

// Over makes the client dial through n. It must be called before the first request.
func (c *Client) Over(n Network) *Client {
	c.network = n
	return c
}

// NewJoinClient returns a client for a machine that is not in a cluster yet. It has no
// certificate and only connects to managers of the token's cluster.
func NewJoinClient(t certs.Token) *Client {
	return &Client{
		tls:        func(protos ...string) *tls.Config { return certs.JoinTLS(t, protos...) },
		role:       func() certs.Role { return anonymous },
		generation: func() uint64 { return 0 },
		network:    tcp{},
	}
}

// Close closes idle connections. Streams end with their own contexts.
func (c *Client) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.transport != nil {
		c.transport.CloseIdleConnections()
	}
}

// Call sends in as JSON to the manager at addr (host:port) and decodes the answer into out. Both
// may be nil. Errors keep their class. If the manager cannot be reached, the error is
// errdefs.ErrUnavailable.
func (c *Client) Call(ctx context.Context, addr, path string, in, out any) error {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, callTimeout)
		defer cancel()
	}
	body, err := c.post(ctx, addr, path, in)
	if err != nil {
		return err
	}
	defer body.Close()
	data, err := io.ReadAll(io.LimitReader(body, maxBody+1))
	if err != nil {
		return c.connError(ctx, addr, err)
	}
	if len(data) > maxBody {
		return fmt.Errorf("rpc: the response from %s is larger than %d bytes", addr, maxBody)
	}
	if out == nil {
		return nil
	}
	if err := json.Unmarshal(data, out); err != nil {
		return fmt.Errorf("rpc: the response from %s: %w", addr, err)
	}
	return nil
}

// Open sends in as JSON and returns the stream of messages in the answer. ctx applies to the
// whole stream.
func (c *Client) Open(ctx context.Context, addr, path string, in any) (*Stream, error) {
	ctx, cancel, answered := withAnswerTimeout(ctx)
	body, err := c.post(ctx, addr, path, in)
	answered()
	if err != nil {
		cancel()
		return nil, err
	}
	return newStream(MaxMessage, streamBuffer, body, cancel, func(err error) error { return c.connError(ctx, addr, err) }), nil
}

// OpenSink opens a stream of messages to a manager. It returns after the manager has accepted it.
// ctx applies to the whole stream.
func (c *Client) OpenSink(ctx context.Context, addr, path string) (*Sink, error) {
	ctx, cancel, answered := withAnswerTimeout(ctx)
	r, w := io.Pipe()
	body, err := c.send(ctx, addr, path, r)
	answered()
	if err != nil {
		cancel()
		return nil, err
	}
	return &Sink{w: w, answer: body, cancel: cancel, connError: func(err error) error { return c.connError(ctx, addr, err) }}, nil
}

// withAnswerTimeout returns a context for a stream. It is cancelled after callTimeout unless
// answered is called before.
func withAnswerTimeout(ctx context.Context) (_ context.Context, cancel context.CancelFunc, answered func()) {
	ctx, end := context.WithCancelCause(ctx)
	t := time.AfterFunc(callTimeout, func() { end(errNoAnswer) })
	return ctx, func() { end(nil) }, func() { t.Stop() }
}

// Identify returns the identity of the manager at addr.
func (c *Client) Identify(ctx context.Context, addr string) (certs.Identity, error) {
	conn, id, err := c.dialRaw(ctx, addr, protoRPC)
	if err == nil {
		conn.Close()
	}
	return id, err
}

// IdentifyNode returns the identity of the manager or worker at addr. Its error wraps that of the network or of the handshake.
func (c *Client) IdentifyNode(ctx context.Context, addr string) (certs.Identity, error) {
	conn, id, err := c.DialBulk(ctx, addr)
	if err == nil {
		conn.Close()
	}
	return id, err
}

// DialRaft opens a raft connection to a manager and returns the manager's identity.
func (c *Client) DialRaft(ctx context.Context, addr string) (net.Conn, certs.Identity, error) {
	return c.dialRaw(ctx, addr, protoRaft)
}

// DialTunnel opens a connection through which the manager can send requests to this node.
func (c *Client) DialTunnel(ctx context.Context, addr string) (net.Conn, error) {
	conn, _, err := c.dialRaw(ctx, addr, protoTunnel)
	return conn, err
}

// DialBulk opens a connection for large transfers to any node of the cluster. The caller must check the identity.
func (c *Client) DialBulk(ctx context.Context, addr string) (net.Conn, certs.Identity, error) {
	conn, err := c.dial(ctx, addr, c.tls(protoBulk))
	if err != nil {
		return nil, certs.Identity{}, err
	}
	return conn, certIdentity(conn), nil
}

func (c *Client) dialRaw(ctx context.Context, addr, proto string) (net.Conn, certs.Identity, error) {
	conn, err := c.dial(ctx, addr, c.tls(proto))
	if err != nil {
		return nil, certs.Identity{}, c.connError(ctx, addr, err)
	}
	id, err := certs.IdentityOf(conn.ConnectionState().PeerCertificates[0])
	if err != nil {
		conn.Close()
		return nil, certs.Identity{}, err
	}
	return conn, id, nil
}

func (c *Client) post(ctx context.Context, addr, path string, in any) (io.ReadCloser, error) {
	if in == nil {
		in = struct{}{}
	}
	data, err := json.Marshal(in)
	if err != nil {
		return nil, fmt.Errorf("rpc: encode request: %w", err)
	}
	return c.send(ctx, addr, path, bytes.NewReader(data))
}

func (c *Client) send(ctx context.Context, addr, path string, body io.Reader) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+addr+path, body)
	if err != nil {
		return nil, Errorf(errdefs.ErrInvalidArgument, "rpc: address %q: %v", addr, err)
	}
	resp, err := c.current().RoundTrip(req)
	if err != nil {
		return nil, c.connError(ctx, addr, err)
	}
	if resp.StatusCode == http.StatusOK {
		return resp.Body, nil
	}
	defer resp.Body.Close()
	reply, err := io.ReadAll(io.LimitReader(resp.Body, maxErrorBody))
	if err != nil {
		return nil, c.connError(ctx, addr, err)
	}
	var f errorReply
	if err := json.Unmarshal(reply, &f); err != nil {
		return nil, fmt.Errorf("rpc: %s returned %s", addr, resp.Status)
	}
	return nil, f.toError()
}

// connError adds the address and an error class to an error of the connection.
func (c *Client) connError(ctx context.Context, addr string, err error) error {
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("manager %s: %w", addr, context.Cause(ctx))
	case errors.Is(err, certs.ErrForeign):
		return Errorf(errors.Join(errdefs.ErrInvalidArgument, certs.ErrForeign), "manager %s: %v", addr, err)
	case errors.Is(err, certs.ErrRole):
		return Errorf(errors.Join(errdefs.ErrPermissionDenied, certs.ErrRole), "manager %s: %v", addr, err)
	}
	class := errdefs.ErrUnavailable
	if _, ok := errors.AsType[*dialError](err); ok {
		return Errorf(errors.Join(class, ErrNotSent), "manager %s cannot be reached: %v", addr, err)
	}
	return Errorf(class, "connection to manager %s lost: %v", addr, err)
}

// current returns a transport whose connections use the newest certificate.
func (c *Client) current() *h2.Transport {
	gen := c.generation()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.transport != nil && c.transportGen == gen {
		return c.transport
	}
	if c.transport != nil {
		c.transport.CloseIdleConnections()
	}
	c.transportGen = gen
	ping := pingsFor(c.role())
	c.transport = h2.NewTransport(&http.Transport{
		DisableCompression:     true,
		MaxResponseHeaderBytes: 16 << 10,
		IdleConnTimeout:        5 * time.Minute, // also closes connections with older certificates
		HTTP2: &http.HTTP2Config{
			SendPingTimeout: ping.after, PingTimeout: ping.timeout, WriteByteTimeout: ping.after + ping.timeout,
		},
	}, func(ctx context.Context, addr string) (net.Conn, error) { return c.dial(ctx, addr, c.tls(protoRPC)) })
	return c.transport
}

// dialError is returned if no connection was established.
type dialError struct{ err error }

func (e *dialError) Error() string { return e.err.Error() }
func (e *dialError) Unwrap() error { return e.err }

func (c *Client) dial(ctx context.Context, addr string, cfg *tls.Config) (*tls.Conn, error) {
	dialling, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := c.network.Dial(dialling, addr)
	if err != nil {
		return nil, &dialError{err}
	}
	if cfg.NextProtos[0] == protoRPC {
		if err := watchHost(conn); err != nil {
			conn.Close()
			return nil, &dialError{err}
		}
	}
	ctx, cancel = context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	tc := tls.Client(conn, cfg)
	if err := tc.HandshakeContext(ctx); err != nil {
		conn.Close()
		// crypto/tls does not export the alerts that it receives.
		if cfg.NextProtos[0] == protoRPC && strings.HasSuffix(err.Error(), "no application protocol") {
			err = fmt.Errorf("it is a worker, or another program has the port: %w", err)
		}
		return nil, &dialError{err}
	}
	if got := tc.ConnectionState().NegotiatedProtocol; got != cfg.NextProtos[0] {
		tc.Close()
		return nil, &dialError{fmt.Errorf("protocol %s is not supported; is this a swarm manager?", cfg.NextProtos[0])}
	}
	return tc, nil
}
