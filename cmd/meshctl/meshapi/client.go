// Package meshapi is the client of meshd's own part of the API. It also finds tasks and reaches the engines of their nodes.
package meshapi

import (
	"bytes"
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
)

// Client sends requests to meshd's own part of the API.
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

// Get sends a GET request and decodes the answer. Errors contain the daemon's message.
func (c Client) Get(ctx context.Context, path string, query url.Values, out any) error {
	body, err := c.Do(ctx, http.MethodGet, path, query)
	if err != nil {
		return err
	}
	return json.Unmarshal(body, out)
}

// Post sends in as JSON, and decodes the answer into out unless that is nil.
func (c Client) Post(ctx context.Context, path string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	answer, err := c.Send(ctx, http.MethodPost, path, nil, bytes.NewReader(body))
	if err != nil {
		return err
	}
	defer answer.Close()
	if out == nil {
		return nil
	}
	return json.NewDecoder(io.LimitReader(answer, maxResponse)).Decode(out)
}

// maxResponse is the maximum size of a response in bytes. The largest lists the connections of a
// node. Each needs about 300 bytes, so three million fit.
const maxResponse = 1 << 30

// Do sends a request and returns the body of the answer.
func (c Client) Do(ctx context.Context, method, path string, query url.Values) ([]byte, error) {
	answer, err := c.Send(ctx, method, path, query, nil)
	if err != nil {
		return nil, err
	}
	defer answer.Close()
	return input.ReadAtMost(answer, "the response from meshd", maxResponse)
}

// Send sends a request with a body, which may be nil, and returns the body of the answer. The caller closes it.
func (c Client) Send(ctx context.Context, method, path string, query url.Values, body io.Reader) (io.ReadCloser, error) {
	resp, err := c.Open(ctx, method, path, query, body)
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}

// Open is like Send, but returns the whole response.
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
	text, err := input.ReadAtMost(resp.Body, "the response from meshd", maxResponse)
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

// NodesPath is the path below which a manager forwards requests to a node.
const NodesPath = "/mesh/nodes/"

// NodeClient returns a client for the engine of a node.
func NodeClient(here client.APIClient, node string) (client.APIClient, error) {
	dial := here.Dialer()
	return client.New(
		client.WithHost("tcp://meshd"+NodesPath+url.PathEscape(node)),
		client.WithDialContext(func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) }),
		client.WithAPIVersion(here.ClientVersion()),
	)
}
