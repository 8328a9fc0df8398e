package nodes

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/url"
	"regexp"

	"github.com/meshd/meshd/meshd/api/wire"
)

// A client that was redirected does not know the node. So an exec that it creates gets the ID NODE.EXEC, which any manager can follow.

type redirectedKey struct{}

var remoteExec = regexp.MustCompile(`^/exec/(\w+)\.(\w+/\w+)$`)

// Redirect returns a request of Docker's API as one for the engine of another node.
func Redirect(r *http.Request, node string) *http.Request {
	return withPath(r.WithContext(context.WithValue(r.Context(), redirectedKey{}, true)), node, r.URL.Path)
}

// FollowExec returns the request for an exec that a redirected client has created, and any other request as it is.
func FollowExec(r *http.Request) *http.Request {
	if parts := remoteExec.FindStringSubmatch(r.URL.Path); parts != nil {
		return withPath(r.WithContext(r.Context()), parts[1], "/exec/"+parts[2])
	}
	return r
}

func withPath(r *http.Request, node, path string) *http.Request {
	r.URL = &url.URL{Path: nodesPrefix + node + path, RawQuery: r.URL.RawQuery}
	return r
}

// qualifyExec adds the node to the ID of a new exec, if the request was redirected.
func qualifyExec(r *http.Request, res *http.Response, node string) error {
	if res.StatusCode != http.StatusCreated || r.Context().Value(redirectedKey{}) == nil {
		return nil
	}
	defer res.Body.Close()
	body, err := io.ReadAll(io.LimitReader(res.Body, wire.MaxBody))
	body = wire.Splice(body, "Id", func(id []byte) []byte { return wire.Encoded(node + "." + string(bytes.Trim(id, `"`))) })
	res.Body, res.ContentLength = io.NopCloser(bytes.NewReader(body)), -1
	res.Header.Del("Content-Length")
	return err
}
