package proxy

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/meshd/meshd/meshd/routing/route"
)

// This file applies a route's changes to paths and headers.

// taskURL returns the URL that tasks see. It reports false if the new path is invalid, or could leave its prefix with "..".
func (t *target) taskURL(asked *url.URL) (*url.URL, bool) {
	rewritten := len(t.Rewrites) > 0 || t.AddPrefix != ""
	if !t.Strip && !rewritten {
		return asked, true
	}
	u := &url.URL{Path: asked.Path, RawPath: asked.RawPath, RawQuery: asked.RawQuery, ForceQuery: asked.ForceQuery}
	if t.Strip {
		stripPrefix(u, t.Path)
	}
	if !rewritten {
		return u, t.Match == route.Segments || !route.Climbs(u.Path)
	}
	path := u.EscapedPath()
	for _, rule := range t.Rewrites {
		if path = rule.From.ReplaceAllString(path, rule.To); len(path) > maxHeader {
			return nil, false
		}
	}
	u.RawPath = (&url.URL{Path: t.AddPrefix}).EscapedPath() + "/" + strings.TrimPrefix(path, "/")
	var err error
	u.Path, err = url.PathUnescape(u.RawPath)
	return u, err == nil && !route.Climbs(u.Path)
}

// stripPrefix removes a route's path prefix from the path of u.
func stripPrefix(u *url.URL, prefix string) {
	if !strings.HasPrefix(u.Path, prefix) || u.RawPath != "" && !strings.HasPrefix(u.RawPath, prefix) {
		u.Path, u.RawPath = route.Clean(u.Path), "" // the path is not canonical, such as /x/../api
	}
	u.Path, u.RawPath = strings.TrimPrefix(u.Path, prefix), strings.TrimPrefix(u.RawPath, prefix)
	if !strings.HasPrefix(u.Path, "/") {
		u.Path = "/" + u.Path
	}
	if u.RawPath != "" && !strings.HasPrefix(u.RawPath, "/") {
		u.RawPath = "/" + u.RawPath
	}
}

// keepEscapes escapes those characters of a path that clients should have escaped. Package url would otherwise encode the whole path anew,
// and so turn %2F into a slash.
func keepEscapes(u *url.URL) {
	if u.RawPath != "" {
		u.RawPath = escape(u.RawPath, func(c byte) bool { return c >= 0x7f || strings.IndexByte(ambiguous+`"<>^{|}`+"`", c) >= 0 })
	}
}

// ambiguous are the characters at which some servers end a path or a segment. Unescaped, they could lead past the route that was checked.
const ambiguous = ` #\`

func escape(path string, selects func(byte) bool) string {
	var out []byte
	for _, c := range []byte(path) {
		if selects(c) {
			out = fmt.Appendf(out, "%%%02X", c)
		} else {
			out = append(out, c)
		}
	}
	return string(out)
}

// routedPath returns the request target for the task of a route. If the route does not change the path, it stays as the client wrote it.
func (x *exchange) routedPath() string {
	r := x.request
	if x.taskURL != r.URL || !strings.HasPrefix(r.RequestURI, "/") {
		return x.taskURL.RequestURI()
	}
	path, _, _ := strings.Cut(r.RequestURI, "?")
	if !utf8.ValidString(path) { // Node.js and Python read it as Latin-1, and take 0xA0 for a space
		return r.URL.RequestURI()
	}
	if !strings.ContainsAny(path, ambiguous) {
		return r.RequestURI
	}
	return escape(path, func(c byte) bool { return strings.IndexByte(ambiguous, c) >= 0 }) + r.RequestURI[len(path):]
}

// editRequest removes the client's headers that the task must not get, and notes those that the route sets. The latter are kept
// apart from the client's, so that its Connection header cannot remove them.
func (x *exchange) editRequest() {
	t := x.target
	x.taskHost = x.request.Host
	for _, h := range t.RequestHeaders {
		if h.Name == "Host" {
			x.taskHost = h.Value
		} else if !x.sets(h.Name) {
			x.extra = append(x.extra, h)
		}
	}
	if len(x.extra)+len(t.untrusted)+len(t.RemoveRequestHeaders) == 0 {
		return
	}
	maps.DeleteFunc(x.request.Header, func(name string, _ []string) bool { return x.withholds(name) })
}

// withholds reports whether the route keeps a field of the client from the task.
func (x *exchange) withholds(name string) bool {
	return x.sets(name) || x.target.untrusted.Has(name) || x.target.RemoveRequestHeaders.Has(name)
}

func (x *exchange) sets(name string) bool {
	return slices.ContainsFunc(x.extra, func(h route.Header) bool { return route.SameHeader(h.Name, name) })
}

// ownHeaders returns all headers that the proxy adds to the request.
func (x *exchange) ownHeaders() []route.Header {
	all, remove := x.origin(), x.target.RemoveRequestHeaders
	if len(x.extra)+len(remove) == 0 {
		return all
	}
	return append(slices.DeleteFunc(all, func(h route.Header) bool { return x.sets(h.Name) || remove.Has(h.Name) }), x.extra...)
}

// editResponse removes and sets the route's response headers.
func (x *exchange) editResponse(h http.Header) {
	if remove := x.target.RemoveHeaders; len(remove) > 0 {
		maps.DeleteFunc(h, func(name string, _ []string) bool { return remove.Has(name) })
	}
	setHeaders(h, x.target.Headers)
	for _, c := range x.authCookies {
		h.Add("Set-Cookie", c)
	}
}
