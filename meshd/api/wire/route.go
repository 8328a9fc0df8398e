package wire

import (
	"net/http"
	"slices"
	"strings"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/endpoint"
)

// Handler handles a request. If it returns an error, the server sends it to the client.
type Handler func(w http.ResponseWriter, r *http.Request) error

// Route assigns a handler to requests with a certain method and a path that matches a pattern.
type Route struct {
	method   string
	segments []string
	handler  Handler
	Right    access.Right
	// Endpoint is zero for the routes of Docker's API.
	Endpoint endpoint.Spec
}

// NewRoute returns a route. A segment "*" of the pattern matches the name or ID of an object, which the handler
// gets as PathValue("id"). "**" does the same, but matches several segments, because names of images contain slashes.
func NewRoute(method, pattern string, h Handler, right access.Right) Route {
	return Route{method: method, segments: strings.Split(pattern, "/")[1:], handler: h, Right: right}
}

// Serve calls the handler if the user has the route's right.
func (rt Route) Serve(w http.ResponseWriter, r *http.Request) error {
	if err := Require(r, rt.Right); err != nil {
		return err
	}
	return rt.handler(w, r)
}

// Require returns an error unless the user of a request has a right.
func Require(r *http.Request, right access.Right) error {
	return access.UserOf(r.Context()).Require(right, r.Method+" "+r.URL.Path)
}

// Match reports whether the route matches a request whose path consists of segments. If so, it sets PathValue("id").
func (rt Route) Match(r *http.Request, segments []string) bool {
	if rt.method != r.Method {
		return false
	}
	var id string
	if i := slices.Index(rt.segments, "**"); i >= 0 && len(segments) >= len(rt.segments) {
		end := i + 1 + len(segments) - len(rt.segments)
		id = strings.Join(segments[i:end], "/")
		segments = slices.Concat(segments[:i], []string{"**"}, segments[end:])
	}
	if len(rt.segments) != len(segments) {
		return false
	}
	for i, want := range rt.segments {
		if want != "*" && want != segments[i] || segments[i] == "" {
			return false
		}
		if want == "*" {
			id = segments[i]
		}
	}
	r.SetPathValue("id", id)
	return true
}

// String returns the route's method and pattern.
func (rt Route) String() string { return rt.method + " /" + strings.Join(rt.segments, "/") }
