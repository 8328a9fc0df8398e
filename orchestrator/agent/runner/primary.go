package runner

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"syscall"

	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/agent/runner/netns"
	"github.com/meshd/meshd/orchestrator/label/primary"
)

// CheckPrimary implements agent.Runner.
func (r *Runner) CheckPrimary(ctx context.Context, id string, pid int, c primary.Check) (string, error) {
	if c.URL != "" {
		if !engine.InContainer(pid, id) { // it has ended, and another process may have the number
			return "", errors.New("the container has no process")
		}
		return askPrimary(ctx, pid, c)
	}
	const cannotRun, notFound = 126, 127
	switch code, err := r.engine.Check(ctx, id, c.Command); {
	case err != nil, code == 0:
		return "", err
	case code == cannotRun, code == notFound:
		return fmt.Sprintf("exit code %d, the command is missing or cannot run", code), nil
	default:
		return fmt.Sprintf("exit code %d", code), nil
	}
}

// askPrimary follows no redirect, since replicas may redirect to the primary.
func askPrimary(ctx context.Context, pid int, c primary.Check) (string, error) {
	const maxResponse = 64 << 10
	client := http.Client{
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			DisableKeepAlives: true, MaxResponseHeaderBytes: maxResponse,
			TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, //nolint:gosec // the connection stays in the container
			DialContext: func(context.Context, string, string) (net.Conn, error) {
				conn, err := netns.Dial(ctx, pid, c.Port)
				if err != nil {
					return nil, err
				}
				context.AfterFunc(ctx, func() { conn.Close() }) // a handshake would outlive its request
				return conn, nil
			},
		},
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.URL, nil)
	if err != nil {
		return "", err
	}
	resp, err := client.Do(req)
	if errors.Is(err, syscall.ECONNREFUSED) {
		return fmt.Sprintf("nothing listens on port %d", c.Port), nil
	} else if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	_, _ = io.CopyN(io.Discard, resp.Body, maxResponse) // servers log a reset otherwise
	if resp.StatusCode/100 != 2 {
		return fmt.Sprintf("status %d", resp.StatusCode), nil
	}
	return "", nil
}
