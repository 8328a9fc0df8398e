package bulk

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

const (
	// headStart is how long direct attempts run before one through a manager joins them.
	headStart = 500 * time.Millisecond
	// connectTimeout limits all attempts to connect to a node.
	connectTimeout = 15 * time.Second
)

// attempt is the result of an attempt to connect.
type attempt struct {
	conn    net.Conn
	relayed bool
	err     error
}

// dial connects to the node whose ID is the host in addr.
func (n *Node) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	node, _, _ := strings.Cut(addr, ":")
	c, err := n.connect(ctx, node)
	if err == nil {
		c, err = n.peers.add(node, c)
	}
	if err != nil {
		return nil, rpc.Errorf(errdefs.ErrUnavailable, "cannot connect to node %s: %v", node, err)
	}
	return c, nil
}

func (n *Node) connect(ctx context.Context, node string) (net.Conn, error) {
	peer, relayed, err := n.peers.get(node)
	if err != nil {
		return nil, err
	}
	if node == n.cfg.NodeID {
		near, far := net.Pipe()
		n.serve(node, far)
		return near, nil
	}
	wait, addrs := headStart, n.cfg.Addrs(peer)
	if relayed || len(addrs) == 0 {
		wait = 0 // a direct path that works again wins, because it needs fewer round trips
	}
	won := n.race(ctx, node, addrs, wait)
	if won.err == nil && n.peers.setRelayed(node, won.relayed) && won.relayed {
		n.cfg.Logger.Info("no direct connection to node, transfers go through a manager", "node", node, "addresses", addrs)
	}
	return won.conn, won.err
}

// race tries all addresses at once. After wait, or when all have failed, it also tries a manager. It returns the first success.
func (n *Node) race(ctx context.Context, node string, addrs []string, wait time.Duration) attempt {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	results := make(chan attempt)
	for _, addr := range addrs {
		go func() {
			c, err := n.dialDirect(ctx, node, addr)
			results <- attempt{c, false, err}
		}()
	}
	waiting, endWait := context.WithTimeout(ctx, wait)
	defer endWait()
	go func() {
		<-waiting.Done()
		c, err := n.dialRelayed(ctx, node)
		if err != nil {
			err = fmt.Errorf("through a manager: %w", err)
		}
		results <- attempt{c, true, err}
	}()
	var won attempt
	var failures []string
	for range len(addrs) + 1 {
		switch a := <-results; {
		case a.err != nil:
			if failures = append(failures, a.err.Error()); len(failures) == len(addrs) {
				endWait()
			}
		case won.conn == nil:
			won = a
			cancel()
		default:
			a.conn.Close()
		}
	}
	if won.conn == nil {
		won.err = errors.New(strings.Join(failures, "; "))
	}
	return won
}

func (n *Node) dialDirect(ctx context.Context, node, addr string) (net.Conn, error) {
	c, id, err := n.cfg.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	if id.NodeID != node {
		c.Close()
		return nil, fmt.Errorf("node %s has the address %s", id.NodeID, addr)
	}
	return handshake(ctx, c, pathConnect, node)
}

func (n *Node) dialRelayed(ctx context.Context, node string) (net.Conn, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if n.cfg.Tunnel != nil {
		return n.dialTunnel(ctx, n.cfg.NodeID, node)
	}
	addr := n.cfg.Manager(ctx)
	if addr == "" {
		return nil, errors.New("this node is not connected to any")
	}
	c, id, err := n.cfg.DialManager(ctx, addr)
	if err != nil {
		return nil, err
	}
	if id.Role != certs.RoleManager {
		c.Close()
		return nil, fmt.Errorf("node %s is not a manager", id.NodeID)
	}
	return handshake(ctx, c, pathConnect, node)
}
