// Package meshapi is the client for the routes below /mesh/, which meshd adds to the Docker API. It connects in the same way as Docker's
// client, and turns error responses into errors of package errdefs. Callers pass a Client to a typed endpoint:
//
//	level, err := report.GetLevel.Do(ctx, meshapi.New(dockerCLI.Client()))
//
// The package also finds tasks by name, and reaches the Docker Engines of their nodes through a manager.
package meshapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/input"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/api/endpoint"
)

// Client sends requests to meshd's own part of the API. It implements endpoint.Client.
type Client struct{ http *http.Client }

// Dialer is the part of a Docker client that connects to the daemon.
type Dialer interface {
	Dialer() func(context.Context) (net.Conn, error)
}

// New returns a client that connects like Docker's client d.
func New(d Dialer) Client { return newClient(d, false) }

// NewLasting is like New, but the client keeps its connection until Close. Over ssh, each connection is a login.
func NewLasting(d Dialer) Client { return newClient(d, true) }

// Through returns a client that sends its requests through t.
func Through(t http.RoundTripper) Client { return Client{&http.Client{Transport: t}} }

// Close closes the connection of a lasting client.
func (c Client) Close() { c.http.CloseIdleConnections() }

func newClient(d Dialer, lasting bool) Client {
	dial := d.Dialer()
	return Client{&http.Client{Transport: &http.Transport{
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
		DisableKeepAlives: !lasting,
	}}}
}

// maxRefusal is the maximum size of an error's response in bytes.
const maxRefusal = 1 << 30

// Open sends a request with a body, which may be nil, and returns a successful response. The caller closes its body. Errors contain the
// daemon's message.
func (c Client) Open(ctx context.Context, method, path string, query url.Values, body io.Reader) (*http.Response, error) {
	u := url.URL{Scheme: "http", Host: "meshd", Path: path, RawQuery: query.Encode()}
	req, err := http.NewRequestWithContext(ctx, method, u.String(), body)
	if err != nil {
		return nil, err
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, fmt.Errorf("cannot connect to meshd: %w", err)
	}
	if resp.StatusCode/100 == 2 {
		return resp, nil
	}
	return nil, Refusal(resp)
}

// Refusal returns the error in a response, and closes its body. The error is an errdefs.ErrPermissionDenied if the user lacks a right,
// and an errdefs.ErrNotImplemented if the server does not offer the route.
func Refusal(resp *http.Response) error {
	defer resp.Body.Close()
	text, err := input.ReadAtMost(resp.Body, "the response from meshd", maxRefusal)
	if err != nil {
		return err
	}
	var refusal struct{ Message string }
	if json.Unmarshal(text, &refusal) != nil || refusal.Message == "" || refusal.Message == unknownRoute {
		return foreignRefusal(resp)
	}
	message := terminal.Printable(refusal.Message)
	switch resp.StatusCode {
	case http.StatusServiceUnavailable:
		return errdefs.ErrUnavailable.WithMessage(message)
	case http.StatusNotFound:
		return errdefs.ErrNotFound.WithMessage(message)
	case http.StatusForbidden:
		return errdefs.ErrPermissionDenied.WithMessage(message)
	case http.StatusMethodNotAllowed, http.StatusNotImplemented:
		return errdefs.ErrNotImplemented.WithMessage(message)
	}
	return errors.New(message)
}

// unknownRoute is the message of the Docker Engine for a path that it does not serve.
const unknownRoute = "page not found"

// foreignRefusal returns the error for a response that comes from the Docker Engine or from a proxy, instead of a handler of meshd.
func foreignRefusal(resp *http.Response) error {
	switch resp.StatusCode {
	case http.StatusForbidden, http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusNotImplemented:
		return errdefs.ErrNotImplemented.WithMessage("this server does not offer meshd's API for the command (" + resp.Status +
			"): is it the Docker Engine's own socket, or a proxy that passes only Docker's API?")
	}
	return fmt.Errorf("meshd, or a proxy in front of it, returned %s", resp.Status)
}

// NodeClient returns a client for the engine of a node.
func NodeClient(here client.APIClient, node string) (client.APIClient, error) {
	dial := here.Dialer()
	return client.New(
		client.WithHost("tcp://meshd"+endpoint.NodesPath+url.PathEscape(node)),
		client.WithDialContext(func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) }),
		client.WithAPIVersion(here.ClientVersion()),
	)
}
