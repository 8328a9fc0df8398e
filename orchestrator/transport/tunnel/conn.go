package tunnel

import (
	"context"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/meshd/meshd/internal/tick"
)

// downCheckPeriod is how often the hub checks for connections to nodes that are down.
const downCheckPeriod = time.Second

// hubConn is a connection to a node. The hub tracks it until it is closed.
type hubConn struct {
	plainConn
	node string
	hub  *Hub
}

// track returns a hubConn for a node's connection.
func (h *Hub) track(node string, conn net.Conn) net.Conn {
	c := &hubConn{plainConn{conn}, node, h}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.open[c] = struct{}{}
	h.checks.Wake()
	return c
}

// Close implements net.Conn.
func (c *hubConn) Close() error {
	c.hub.mu.Lock()
	delete(c.hub.open, c)
	c.hub.mu.Unlock()
	return c.Conn.Close()
}

// closeDownNodes closes connections to nodes that are down, while any are open. A host without power
// acknowledges nothing, and TCP would retransmit for a quarter of an hour. A limit for that
// (TCP_USER_TIMEOUT, tcp(7)) would also close connections whose reader pauses.
func (h *Hub) closeDownNodes(ctx context.Context) {
	for len(h.openConns()) > 0 && tick.Wait(ctx, downCheckPeriod) {
		for _, c := range h.openConns() {
			if h.cfg.Down(c.node) {
				h.cfg.Logger.Info("node down, closing its connection", "node", c.node)
				c.Conn.SetDeadline(time.Now()) // otherwise Close waits to send TLS's close_notify
				c.Close()
			}
		}
	}
}

func (h *Hub) openConns() []*hubConn {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Collect(maps.Keys(h.open))
}
