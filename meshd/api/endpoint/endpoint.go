// Package endpoint declares the typed requests of meshd's own API.
//
// An [Endpoint] states the method, the path, the required right and the body types of a request. Its [Mode] says which nodes serve it. The
// daemon serves the same value that meshctl calls, so the two always agree:
//
//	var Move = endpoint.Post[MoveRequest, Address]("/mesh/addresses/*/move", access.Administer, endpoint.Unlimited)
//
//	member.Handle(node, Move, move)                   // in the daemon
//	a, err := Move.For(addr).Call(ctx, client, req)   // in meshctl
package endpoint

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/meshd/meshd/meshd/access"
)

// Mode says which nodes serve an endpoint, and what they wait for.
type Mode int

const (
	// Manager endpoints wait until the manager's store is up to date, and have a time limit.
	Manager Mode = iota
	// Unlimited is like Manager, without the time limit.
	Unlimited
	// Unsynced endpoints work on a manager without a leader, whose store may be outdated.
	Unsynced
	// Local endpoints are served by every node, also outside of a cluster.
	Local
	// PerNode endpoints are served by every node. Managers can also call them through a node's tunnel.
	PerNode
	// Forwarded endpoints are served by every node. Managers can call them, and forward users' requests to a node; see Endpoint.On.
	Forwarded
)

// NodesPath is the prefix of the requests that a manager forwards. The name or ID of a node follows it.
const NodesPath = "/mesh/nodes/"

// None is the type of a request or response without a body.
type None struct{}

// Stream is the type of a body that is not one JSON value.
type Stream struct{}

// Spec is the part of an Endpoint that does not depend on its types.
type Spec struct {
	Method string
	// Path may have a segment "*", which stands for the name or ID of an object.
	Path  string
	Right access.Right
	Mode  Mode
	// Status is the status of a successful response.
	Status int
}

// Endpoint is a request whose body is an In, and whose response is an Out. Both are sent as JSON.
type Endpoint[In, Out any] struct {
	Spec
	query url.Values
}

// Get declares a GET request.
func Get[Out any](path string, right access.Right, mode Mode) Endpoint[None, Out] {
	return Endpoint[None, Out]{Spec: Spec{http.MethodGet, path, right, mode, http.StatusOK}}
}

// Post declares a POST request.
func Post[In, Out any](path string, right access.Right, mode Mode) Endpoint[In, Out] {
	return Endpoint[In, Out]{Spec: Spec{http.MethodPost, path, right, mode, http.StatusOK}}
}

// Delete declares a DELETE request.
func Delete[Out any](path string, right access.Right, mode Mode) Endpoint[None, Out] {
	return Endpoint[None, Out]{Spec: Spec{http.MethodDelete, path, right, mode, http.StatusOK}}
}

// WithStatus returns e with another status for success than 200.
func (e Endpoint[In, Out]) WithStatus(status int) Endpoint[In, Out] {
	e.Status = status
	return e
}

// For returns the request for the object with a name or ID. The caller must refuse one with a slash, which could name another route.
func (e Endpoint[In, Out]) For(id string) Endpoint[In, Out] {
	e.Path = strings.Replace(e.Path, "*", id, 1)
	return e
}

// On returns the request that a manager forwards to a node. If node is empty, it returns e.
func (e Endpoint[In, Out]) On(node string) Endpoint[In, Out] {
	if node != "" {
		e.Path = e.PathOn(node)
	}
	return e
}

// PathOn returns the path at which a manager forwards the request to a node.
func (s Spec) PathOn(node string) string {
	return NodesPath + node + strings.TrimPrefix(s.Path, "/mesh")
}

// Query returns the request with query parameters.
func (e Endpoint[In, Out]) Query(q url.Values) Endpoint[In, Out] {
	e.query = q
	return e
}

// Client sends requests to a daemon.
type Client interface {
	// Open returns a successful response, or the daemon's error. body may be nil.
	Open(ctx context.Context, method, path string, query url.Values, body io.Reader) (*http.Response, error)
}

// maxResponse is the maximum size of a response in bytes. The largest lists the connections of a node. Each needs about 300 bytes, so
// three million fit.
const maxResponse = 1 << 30

// Call sends the request with a body, and returns the response.
func (e Endpoint[In, Out]) Call(ctx context.Context, c Client, in In) (out Out, _ error) {
	var body io.Reader
	if _, none := any(in).(None); !none {
		text, err := json.Marshal(in)
		if err != nil {
			return out, err
		}
		body = bytes.NewReader(text)
	}
	return Decode[Out](e.Open(ctx, c, body))
}

// Decode takes the results of Open, and returns the JSON value in the response.
func Decode[T any](resp *http.Response, err error) (out T, _ error) {
	if err != nil {
		return out, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(http.MaxBytesReader(nil, resp.Body, maxResponse))
	if _, none := any(out).(None); none || err != nil {
		return out, err
	}
	err = json.Unmarshal(text, &out)
	return out, err
}

// Do is Call for a request without a body.
func (e Endpoint[In, Out]) Do(ctx context.Context, c Client) (Out, error) {
	var in In
	return e.Call(ctx, c, in)
}

// Open sends the request with a body of any format, which may be nil. The caller closes the body of the response.
func (e Endpoint[In, Out]) Open(ctx context.Context, c Client, body io.Reader) (*http.Response, error) {
	return c.Open(ctx, e.Method, e.Path, e.query, body)
}
