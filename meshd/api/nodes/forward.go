package nodes

import (
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"

	"github.com/meshd/meshd/meshd/api/audit"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/meshd/web/duplex"
	"github.com/meshd/meshd/orchestrator/store"
)

// nodesPrefix is the path prefix of requests to other nodes. It is followed by a node's name or ID.
//
// To run a command in a task on another node, meshctl sends requests of Docker's exec API to a manager, with this prefix. The
// manager forwards them through the node's tunnel (Forward). On the node, api.Server.TaskEngine forwards them to the
// engine if they are for the container of a task. Requests for reports about a node's data plane have /net/ behind the ID.
const nodesPrefix = "/mesh/nodes/"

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

// Forward forwards a request to another node. It supports upgraded connections.
func Forward(w http.ResponseWriter, r *http.Request, c member.Control) error {
	ref, rest, _ := cutNode(r.URL.Path)
	var node *store.Node
	err := lookup.View(c.Store(), func(v *store.View) (err error) { node, err = lookup.Node(v, ref); return err })
	if err != nil {
		return err
	}
	path := EnginePath + rest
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
			return nil
		},
		ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
			wire.ReplyError(w, fault.New(http.StatusServiceUnavailable, "node %s: %v", node.Hostname(), err))
		},
	}
	proxy.ServeHTTP(w, duplex.Allow(&proxy, r))
	return nil
}
