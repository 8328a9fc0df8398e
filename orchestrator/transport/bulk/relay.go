package bulk

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
)

// A connection begins with a request that names a node. After the response 204, it carries the caller's requests.
const (
	// pathConnect is for the control port, and names the node to be called.
	pathConnect = "/mesh/bulk/connect"
	// pathRelayed is for tunnels, which only managers can use, and names the caller.
	pathRelayed = "/mesh/bulk/relayed"
	// maxHandshake is the maximum size of the response in bytes.
	maxHandshake = 1 << 10
)

// handshake sends the first request on c. It returns c, or closes it and returns an error.
func handshake(ctx context.Context, c net.Conn, path, node string) (net.Conn, error) {
	stop := context.AfterFunc(ctx, func() { c.Close() })
	_, err := fmt.Fprintf(c, "GET %s?node=%s HTTP/1.1\r\nHost: bulk\r\n\r\n", path, url.QueryEscape(node))
	if err == nil {
		err = readHandshake(c)
	}
	if !stop() {
		err = ctx.Err()
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// readHandshake returns nil if the other side accepts the connection. Its errors are short and printable.
func readHandshake(r io.Reader) error {
	resp, err := http.ReadResponse(bufio.NewReader(io.LimitReader(r, maxHandshake)), nil)
	if err != nil {
		return fmt.Errorf("connection not accepted: %.200q", err.Error())
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusNoContent {
		return nil
	}
	text, _ := io.ReadAll(resp.Body) // the status is enough
	return fmt.Errorf("status %d: %.200q", resp.StatusCode, strings.TrimSpace(string(text)))
}

// takeOver accepts a handshake, and takes its connection from the HTTP server.
func takeOver(w http.ResponseWriter) (net.Conn, error) {
	c, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return nil, err
	}
	if _, err := io.WriteString(c, "HTTP/1.1 204 No Content\r\n\r\n"); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// handleConnect accepts a connection for this node. A manager also relays those for others.
func (n *Node) handleConnect(w http.ResponseWriter, r *http.Request) {
	switch node := r.URL.Query().Get("node"); {
	case node == n.cfg.NodeID:
		w.WriteHeader(http.StatusNoContent)
	case r.Context().Value(directKey{}) == nil: // with chains, a node would evade the control port's limit and use up those of others
		http.Error(w, "a connection is relayed only once", http.StatusLoopDetected)
	case n.cfg.Tunnel == nil:
		http.Error(w, "only managers relay connections", http.StatusMisdirectedRequest)
	default:
		if err := n.relay(w, r, node); err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
		}
	}
}

// relay copies between the request's connection and a node until either closes. It returns an error if it cannot reach the node.
func (n *Node) relay(w http.ResponseWriter, r *http.Request, node string) error {
	if _, _, err := n.peers.get(node); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), connectTimeout)
	defer cancel()
	to, err := n.dialTunnel(ctx, Caller(r), node)
	if err == nil {
		to, err = n.peers.add(node, to)
	}
	if err != nil {
		return err
	}
	defer to.Close()
	if from, err := takeOver(w); err == nil {
		var back sync.WaitGroup
		back.Go(func() { forward(from, to) })
		forward(to, from)
		back.Wait()
	}
	return nil
}

// forward copies until either connection fails, and closes dst. The nodes at both ends notice that.
func forward(dst, src net.Conn) {
	_, _ = io.Copy(dst, src)
	dst.Close()
}

// dialTunnel returns a connection on which a node serves requests as those of caller.
func (n *Node) dialTunnel(ctx context.Context, caller, node string) (net.Conn, error) {
	c, err := n.cfg.Tunnel(ctx, node)
	if err != nil {
		return nil, err
	}
	return handshake(ctx, c, pathRelayed, caller)
}

// Relayed returns the handler for this node's tunnels. It accepts the connections that managers relay, and passes other requests to next.
func (n *Node) Relayed(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != pathRelayed {
			next.ServeHTTP(w, r)
			return
		}
		caller := r.URL.Query().Get("node")
		if _, _, err := n.peers.get(caller); err != nil {
			http.Error(w, err.Error(), http.StatusForbidden)
		} else if c, err := takeOver(w); err == nil {
			n.serve(caller, c)
		}
	})
}
