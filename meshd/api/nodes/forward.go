package nodes

import (
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/audit"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/hijack"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

// nodesPrefix is the path prefix of requests to other nodes. It is followed by a node's name or ID.
//
// To run a command in a task on another node, meshctl sends requests of Docker's exec API to a manager, with this prefix. The
// manager forwards them through the node's tunnel. On the node, api.Server.TaskEngine forwards them to the
// engine if they are for the container of a task. Requests for reports about a node's data plane have /net/ behind the ID.
const nodesPrefix = endpoint.NodesPath

// EnginePath is the path prefix of requests to a node's engine in its tunnel.
const EnginePath = "/engine"

// cutNode splits a path such as "/mesh/nodes/ID/v1.41/exec/..." into the ID and the rest.
func cutNode(path string) (node, rest string, ok bool) {
	after, ok := strings.CutPrefix(path, nodesPrefix)
	node, rest, slash := strings.Cut(after, "/")
	return node, "/" + rest, ok && slash && node != ""
}

// ForNode reports whether a path is for another node.
func ForNode(path string) bool {
	_, _, ok := cutNode(path)
	return ok
}

// WithoutVersion moves the version that follows the node in a request's path to its context, so that routes match.
func WithoutVersion(r *http.Request) *http.Request {
	node, rest, _ := cutNode(r.URL.Path)
	if v, rest, found := wire.SplitVersion(rest); found {
		r = wire.AtVersion(r, v)
		r.URL = &url.URL{Path: nodesPrefix + node + rest, RawQuery: r.URL.RawQuery}
	}
	return r
}

// ForwardRoutes returns the routes of requests to other nodes: to their engines, and to the Forwarded endpoints among local.
func ForwardRoutes(n member.Node, local []wire.Route) (routes []wire.Route) {
	get, post := http.MethodGet, http.MethodPost
	pass := func(check enterCheck) wire.Handler { return checked(n, check, forward) }
	withoutTarget := pass(func(enterRequest) (any, error) { return nil, nil })
	for _, rt := range local {
		if e := rt.Endpoint; e.Mode == endpoint.Forwarded {
			routes = append(routes, wire.NewRoute(e.Method, e.PathOn("*"), withoutTarget, e.Right))
		}
	}
	return append(routes,
		wire.NewRoute(get, nodesPrefix+"*/containers/*/json", checked(n, enterContainer, inspectContainer), access.Deploy),
		wire.NewRoute(post, nodesPrefix+"*/containers/*/exec", pass(enterCreateExec), access.Deploy),
		wire.NewRoute(post, nodesPrefix+"*/containers/*/attach", pass(enterOneOff), access.Deploy),
		wire.NewRoute(post, nodesPrefix+"*/containers/*/wait", pass(enterOneOff), access.Deploy),
		wire.NewRoute(post, nodesPrefix+"*/containers/*/resize", pass(enterOneOff), access.Deploy),
		wire.NewRoute(post, nodesPrefix+"*/containers/*/kill", pass(enterOneOff), access.Deploy),
		wire.NewRoute(post, nodesPrefix+"*/exec/*/start", pass(enterStartExec), access.Deploy),
		wire.NewRoute(post, nodesPrefix+"*/exec/*/resize", pass(enterExec), access.Deploy),
		wire.NewRoute(get, nodesPrefix+"*/exec/*/json", pass(enterExec), access.Deploy),
		wire.NewRoute(get, nodesPrefix+"*/volumes/*", pass(enterVolume), access.Deploy),
		wire.NewRoute(http.MethodDelete, nodesPrefix+"*/volumes/*", pass(enterVolume), access.Deploy),
		wire.NewRoute(http.MethodHead, nodesPrefix+"*/containers/*/archive", withoutTarget, access.Administer),
		wire.NewRoute(http.MethodPut, nodesPrefix+"*/containers/*/archive", withoutTarget, access.Administer),
		wire.NewRoute(get, nodesPrefix+"*/**", withoutTarget, access.Administer),
		wire.NewRoute(post, nodesPrefix+"*/**", withoutTarget, access.Administer),
		wire.NewRoute(http.MethodDelete, nodesPrefix+"*/**", withoutTarget, access.Administer),
	)
}

// checked returns a handler that calls serve. Of a restricted user's request, serve gets only the URL, an upgrade, and the body from check.
func checked(n member.Node, check enterCheck, serve func(http.ResponseWriter, *http.Request, member.Control, *store.Node)) wire.Handler {
	return member.Streaming(n, func(w http.ResponseWriter, r *http.Request, c member.Control) error {
		if member.InDeploy(r.Context()) { // a draft does not say what runs
			return fault.New(http.StatusNotFound, "page not found")
		}
		ref, _, _ := cutNode(r.URL.Path)
		var node *store.Node
		err := lookup.View(c.Store(), func(v *store.View) (err error) { node, err = lookup.Node(v, ref); return err })
		if err != nil {
			return err
		}
		if access.UserOf(r.Context()).Restricted() {
			body, err := check(enterRequest{Request: r, Writer: w, Control: c, Engine: url.URL{Scheme: "http", Host: node.ID, Path: EnginePath}})
			if err != nil {
				return err
			}
			r = rebuilt(r, body)
		}
		serve(w, r, c, node)
		return nil
	})
}

func rebuilt(r *http.Request, body any) *http.Request {
	out := r.Clone(r.Context())
	out.Header, out.Trailer, out.TransferEncoding, out.Body, out.ContentLength = http.Header{}, nil, nil, http.NoBody, 0
	if strings.EqualFold(r.Header.Get("Upgrade"), "tcp") {
		out.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"tcp"}}
	}
	if body == nil {
		return out
	}
	out.Header.Set("Content-Type", "application/json")
	return wire.WithBody(out, wire.Encoded(body))
}

// inspectContainer tells a restricted user only that the container exists, which Docker's client asks before an exec. The engine would add
// its own settings, such as the token of a log driver.
func inspectContainer(w http.ResponseWriter, r *http.Request, c member.Control, node *store.Node) {
	if access.UserOf(r.Context()).Restricted() {
		wire.Reply(w, http.StatusOK, map[string]string{"Id": r.PathValue("id")})
		return
	}
	forward(w, r, c, node)
}

// forward forwards a request to another node. It supports upgraded connections.
func forward(w http.ResponseWriter, r *http.Request, c member.Control, node *store.Node) {
	_, rest, _ := cutNode(r.URL.Path)
	path := EnginePath + rest
	if v, found := wire.RequestVersion(r.Context()); found {
		if wire.Translated.Less(v) { // the node may have an older engine
			v = wire.Translated
		}
		path = EnginePath + "/v" + v.String() + rest
	}
	if after, ok := strings.CutPrefix(rest, "/net/"); ok {
		path = report.NetPath + after
	}
	target := &url.URL{Scheme: "http", Host: node.ID, Path: path, RawQuery: r.URL.RawQuery}
	proxy := httputil.ReverseProxy{
		Rewrite:       func(p *httputil.ProxyRequest) { p.Out.URL, p.Out.Host = target, node.ID },
		Transport:     c.Nodes(),
		FlushInterval: -1,
		ModifyResponse: func(res *http.Response) error {
			for name := range w.Header() { // this server has already set them
				res.Header.Del(name)
			}
			res.Header.Del(audit.Object) // a node must not write into this one's audit log
			return qualifyExec(r, res, node.ID)
		},
		ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
			wire.ReplyError(w, fault.New(http.StatusServiceUnavailable, "node %s: %v", node.Hostname(), err))
		},
	}
	r = hijack.AllowDuplex(&proxy, r)
	proxy.ServeHTTP(w, hijack.Allow(&proxy, w, r))
}
