// Package portcheck tests whether a node's published port is reachable, by having another node connect to it.
//
// A worker sends a request to a manager, which connects to an address that the worker names as its own. A manager may use any node.
package portcheck

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
)

const (
	// Path is the path of requests to managers.
	Path = "/v1/call"
	// pathAt is that of requests with an address.
	pathAt = "/v1/call-at"
	// NodePath is the path of requests from managers to nodes.
	NodePath = "/mesh/net/call"
	// callsPerSecond and callsBurst limit the requests of each node.
	callsPerSecond, callsBurst = 1, 10
	// Timeout limits the connection test. The requesting node must use a longer timeout.
	Timeout = 3 * time.Second
)

type request struct {
	Port uint16
	// Word is the token that the port is expected to send. It consists of wordLetters.
	Word string
	// Addr is the node's address for tunnels if it is unset.
	Addr netip.Addr `json:",omitzero"`
}

// wordLetters are the characters allowed in a token. With others, a node could probe for the banners of well-known servers.
const wordLetters = "abcdefghijklmnopqrstuvwxyz0123456789"

// AskManager has a manager connect to a port of this node. The error is not nil if the manager could not try.
func AskManager(ctx context.Context, c *rpc.Client, manager string, port uint16, word string) (r doctor.CallResult, err error) {
	err = c.Call(ctx, manager, Path, request{Port: port, Word: word}, &r)
	return r, err
}

// AskManagerAt is like AskManager for another address of this node.
func AskManagerAt(ctx context.Context, c *rpc.Client, manager string, at netip.AddrPort, word string) (r doctor.CallResult, err error) {
	err = c.Call(ctx, manager, pathAt, request{at.Port(), word, at.Addr()}, &r)
	return r, err
}

// AskNode has a node connect to an address. The request goes through the manager's tunnel to that node. The results are as for
// AskManager.
func AskNode(ctx context.Context, nodes http.RoundTripper, node string, at netip.AddrPort, word string) (r doctor.CallResult, err error) {
	query := url.Values{"to": {at.String()}, "word": {word}}
	err = tunnel.Get(ctx, nodes, node, NodePath+"?"+query.Encode(), &r)
	return r, err
}

// Register adds the handler for requests of nodes to a manager's server.
func Register(server *rpc.Server, s *store.Store) {
	h := managerHandler(s)
	server.Handle(Path, h, certs.RoleManager, certs.RoleWorker)
	server.Handle(pathAt, h, certs.RoleManager, certs.RoleWorker)
}

// managerHandler connects to a port of the node that sent the request.
func managerHandler(s *store.Store) http.HandlerFunc {
	pace := rpc.NewRateLimiter(callsPerSecond, callsBurst)
	return func(w http.ResponseWriter, r *http.Request) {
		var req request
		err := rpc.Read(r, &req)
		from := rpc.Peer(r.Context()).NodeID
		if err == nil {
			err = pace.Wait(r.Context(), from, 1)
		}
		var addr netip.Addr
		s.View(func(v *store.View) {
			if n := v.Node(from); n != nil {
				addr = cmp.Or(req.Addr, n.DataAddr)
			}
		})
		if err == nil && (!addr.IsValid() || req.Port == 0 || req.Word == "") {
			err = rpc.Errorf(errdefs.ErrInvalidArgument, "a call needs a node with an address, a port and a word")
		}
		if err == nil && req.Addr.IsValid() && !req.Addr.IsGlobalUnicast() {
			err = rpc.Errorf(errdefs.ErrInvalidArgument, "other machines cannot reach the node's address %s", addr)
		}
		if err == nil && strings.Trim(req.Word, wordLetters) != "" {
			err = rpc.Errorf(errdefs.ErrInvalidArgument, "the word of a call may have only lower-case letters and digits")
		}
		// Nodes report their own address. A remote node must not use that to reach services that are local to this machine.
		source, e := netip.ParseAddrPort(r.RemoteAddr)
		if err == nil && isLocalAddr(addr) && (e != nil || !isLocalAddr(source.Addr())) {
			err = rpc.Errorf(errdefs.ErrInvalidArgument, "other machines cannot reach the node's address %s", addr)
		}
		if err != nil {
			rpc.Fail(w, err)
			return
		}
		out := call(r.Context(), netip.AddrPortFrom(addr, req.Port), req.Word)
		if out.Error != "" && source.Addr().Unmap().WithZone("") != addr.WithZone("") {
			out.Error = noAnswer // the address may belong to another host, so do not reveal the state of its ports
		}
		rpc.Reply(w, out)
	}
}

// noAnswer replaces the failure reason if the target address is not the source address of the request.
const noAnswer = "the port does not respond"

// isLocalAddr reports whether an address is local to this machine. The kernel treats an unspecified address as loopback.
func isLocalAddr(a netip.Addr) bool {
	a = a.Unmap().WithZone("")
	own, _ := net.InterfaceAddrs() // on error, loopback addresses are still recognized
	return a.IsLoopback() || a.IsUnspecified() || slices.ContainsFunc(own, func(o net.Addr) bool {
		p, err := netip.ParsePrefix(o.String())
		return err == nil && p.Addr().Unmap() == a
	})
}

// ServeNode connects to the address that a manager sends. It is the handler of NodePath.
func ServeNode(w http.ResponseWriter, r *http.Request) {
	to, err := netip.ParseAddrPort(r.URL.Query().Get("to"))
	word := r.URL.Query().Get("word")
	if err != nil || word == "" {
		http.Error(w, "a call needs an address with a port, and a word", http.StatusBadRequest)
		return
	}
	rpc.Reply(w, call(r.Context(), to, word))
}

func call(ctx context.Context, to netip.AddrPort, word string) doctor.CallResult {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	return doctor.CallPeer(ctx, to, word)
}
