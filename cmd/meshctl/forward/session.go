package forward

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/cmd/meshctl/connect"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/internal/h2"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/features/forward/forwardapi"
)

const (
	// A ping follows pingAfter of silence. It keeps the session open in routers, and detects its loss, as after a change of the WLAN.
	pingAfter, pingTimeout = 10 * time.Second, 20 * time.Second
	// loginTimeout limits the start of a session.
	loginTimeout = time.Minute
)

// session sends requests on one connection to a manager, which it replaces when needed. All requests that wait for it share one login.
type session struct{ *h2.Transport }

func newSession(api meshapi.Dialer) session {
	base := &http.Transport{DisableCompression: true, HTTP2: &http.HTTP2Config{SendPingTimeout: pingAfter, PingTimeout: pingTimeout}}
	return session{h2.NewTransport(base, func(ctx context.Context, _ string) (net.Conn, error) { return dial(ctx, api) })}
}

// dial returns a connection that is ready for HTTP/2.
func dial(ctx context.Context, api meshapi.Dialer) (net.Conn, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, loginTimeout, fmt.Errorf("meshd did not respond within %v", loginTimeout))
	defer cancel()
	conn, err := api.Dialer()(ctx)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	// If the write fails, reading returns the reason.
	fmt.Fprintf(conn, "POST %s HTTP/1.1\r\nHost: meshd\r\nConnection: Upgrade\r\nUpgrade: %s\r\n\r\n", forwardapi.Path, forwardapi.Protocol)
	in := bufio.NewReader(conn)
	resp, err := http.ReadResponse(in, nil)
	if err == nil && resp.StatusCode != http.StatusSwitchingProtocols {
		err = refusalOf(resp)
	}
	if err != nil {
		conn.Close()
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	return forwardapi.Upgraded{Conn: conn, Reader: in}, nil
}

// final is an error that another attempt would repeat.
type final struct{ error }

func refusalOf(resp *http.Response) error {
	err := meshapi.Refusal(resp)
	if errdefs.IsUnavailable(err) {
		return err
	}
	return final{err}
}

// request returns the body of a successful response.
func (s session) request(ctx context.Context, method string, to forwardapi.Target, body io.Reader) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://meshd"+forwardapi.Path+"/"+to.String(), body)
	if err != nil {
		return nil, err
	}
	resp, err := s.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, refusalOf(resp)
	}
	return resp.Body, nil
}

// check returns an error if a target does not exist.
func (s session) check(ctx context.Context, to forwardapi.Target) error {
	body, err := s.request(ctx, http.MethodGet, to, nil)
	if err != nil {
		return err
	}
	return body.Close()
}

// connect returns a stream to a task. It waits for a manager that restarts, but does not repeat a failed login, because servers ban
// addresses for that.
func (s session) connect(ctx context.Context, to forwardapi.Target) (io.ReadWriteCloser, error) {
	backoff := tick.Backoff{Min: 100 * time.Millisecond, Max: 2 * time.Second}
	var firstFailure time.Time
	for {
		body, upload := io.Pipe()
		download, err := s.request(ctx, http.MethodPost, to, body)
		if err == nil {
			return struct {
				io.ReadCloser // closes the request's body too
				io.Writer
			}{download, upload}, nil
		}
		firstFailure = cmp.Or(firstFailure, time.Now())
		hopeless := errors.As(err, &final{}) || errors.As(err, &connect.Error{}) || time.Since(firstFailure) > forwardapi.ConnectTimeout
		if hopeless || !tick.Sleep(ctx, backoff.Next()) {
			return nil, err
		}
	}
}
