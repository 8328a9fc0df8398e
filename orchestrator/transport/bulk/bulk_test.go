package bulk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"unicode"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/certs/certstest"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/transport/rpc/rpctest"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
)

// cluster has the workers a, b and c and the manager m.
type cluster struct {
	t       *testing.T
	nodes   map[string]*testNode
	addrs   sync.Map     // by node ID
	tunnels atomic.Int32 // the number that the manager has asked for
}

type testNode struct {
	*Node
	client *rpc.Client
	tunnel *tunnel.Node
	stop   func()
}

func members() []protocol.Node { return []protocol.Node{{ID: "a"}, {ID: "b"}, {ID: "c"}, {ID: "m"}} }

func (c *cluster) Invite(node string, t protocol.Tunnel) bool {
	c.tunnels.Add(1)
	c.nodes[node].tunnel.Accept([]protocol.Tunnel{t})
	return true
}

func (c *cluster) addr(node string) string {
	addr, _ := c.addrs.Load(node)
	return addr.(string)
}

// newCluster starts a cluster. host returns the network of a node, and where it listens.
func newCluster(t *testing.T, host func(node string) (rpc.Network, string)) *cluster {
	ca, err := certs.NewCA()
	if err != nil {
		t.Fatal(err)
	}
	c := &cluster{t: t, nodes: map[string]*testNode{}}
	for _, p := range members() {
		network, addr := host(p.ID)
		c.start(ca, p.ID, network, addr)
	}
	return c
}

func (c *cluster) start(ca *certs.CA, id string, network rpc.Network, addr string) {
	role, log := certs.RoleWorker, slog.New(slog.DiscardHandler)
	if id == "m" {
		role = certs.RoleManager
	}
	k := certstest.Keeper(c.t, ca, c.t.TempDir(), id, role)
	port := rpc.NewServer(rpc.Config{Keeper: k, Network: network, Worker: id != "m"})
	if err := port.Listen(addr); err != nil {
		c.t.Fatal(err)
	}
	c.addrs.Store(id, port.Addr().String())
	ctx, cancel := context.WithCancel(c.t.Context())
	var running sync.WaitGroup
	n := &testNode{client: rpc.NewClient(k).Over(network), stop: func() { cancel(); running.Wait() }}
	cfg := Config{
		NodeID: id, Incoming: port.Bulk(), Dial: n.client.DialBulk, DialManager: n.client.DialBulk, Logger: log,
		Addrs:   func(p protocol.Node) []string { return []string{c.addr(p.ID)} },
		Manager: func(context.Context) string { return c.addr("m") },
	}
	if id == "m" {
		hub := tunnel.NewHub(tunnel.HubConfig{
			Self: port.Addr().String, Sessions: c, Down: func(string) bool { return false }, Incoming: port.Tunnels(), PeerOf: rpc.PeerOf, Logger: log,
		})
		cfg.Tunnel = hub.Dial
		running.Go(func() { hub.Run(ctx) })
	}
	n.Node = New(cfg)
	n.SetNodes(members())
	n.Handle("POST /echo", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "%s to %s: %s", Caller(r), id, body)
	}))
	n.Handle("GET /endless", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		for chunk, err := make([]byte, 32<<10), error(nil); err == nil; {
			_, err = w.Write(chunk)
		}
	}))
	n.tunnel = tunnel.NewNode(tunnel.NodeConfig{Dial: n.client.DialTunnel, Handler: n.Relayed(http.NotFoundHandler()), Logger: log})
	running.Go(func() { port.Serve(ctx) })
	running.Go(func() { n.Run(ctx) })
	running.Go(func() { n.tunnel.Run(ctx) })
	c.t.Cleanup(n.stop)
	c.nodes[id] = n
}

// simulate runs a subtest with a cluster in virtual time.
func simulate(t *testing.T, name string, test func(*testing.T, *cluster, *rpctest.Network)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			t.Cleanup(func() { time.Sleep(time.Minute) }) // the network delivers what is in transit
			network := rpctest.New()
			test(t, newCluster(t, func(node string) (rpc.Network, string) { return network.Host(node), node + ":2377" }), network)
		})
	})
}

// echo sends data on a new connection, and checks who received it from whom.
func (c *cluster) echo(from, to string) error {
	data := strings.Repeat("data", 50_000)
	req, _ := http.NewRequest(http.MethodPost, "http://"+to+"/echo", strings.NewReader(data))
	req.Close = true
	resp, err := c.nodes[from].RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if got, err := io.ReadAll(resp.Body); err != nil || string(got) != from+" to "+to+": "+data {
		c.t.Errorf("%s to %s: got %d bytes %.20q, %v", from, to, len(got), got, err)
	}
	return nil
}

func (c *cluster) mustEcho(from, to string, within time.Duration) {
	c.t.Helper()
	began := time.Now()
	if err := c.echo(from, to); err != nil || time.Since(began) > within {
		c.t.Errorf("%s to %s: %v after %v, want success within %v", from, to, err, time.Since(began), within)
	}
}

func (c *cluster) download(from, to string) io.ReadCloser {
	c.t.Helper()
	resp, err := (&http.Client{Transport: c.nodes[from]}).Get("http://" + to + "/endless")
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { resp.Body.Close() })
	return resp.Body
}

func TestPaths(t *testing.T) {
	simulate(t, "direct", func(t *testing.T, c *cluster, _ *rpctest.Network) {
		for from := range c.nodes {
			for to := range c.nodes {
				c.mustEcho(from, to, headStart)
			}
		}
		if n := c.tunnels.Load(); n != 0 {
			t.Errorf("%d tunnels, want none", n)
		}
	})
	simulate(t, "a firewall drops packets for a while", func(t *testing.T, c *cluster, network *rpctest.Network) {
		network.Part("a", "b")
		c.mustEcho("a", "b", 2*headStart)
		c.mustEcho("a", "b", headStart)
		network.JoinAll()
		network.Part("a", "m")
		c.mustEcho("a", "b", headStart)
	})
	for name, addr := range map[string]string{"the port is closed": "b:1", "another node has the address": "c:2377"} {
		simulate(t, name, func(t *testing.T, c *cluster, _ *rpctest.Network) {
			c.addrs.Store("b", addr)
			c.mustEcho("a", "b", headStart)
			c.mustEcho("m", "b", headStart)
		})
	}
	simulate(t, "none", func(t *testing.T, c *cluster, network *rpctest.Network) {
		network.Part("a", "b")
		network.Part("m", "b")
		for node, want := range map[string]string{"b": "did not connect", "stranger": "not known"} {
			if err := c.echo("a", node); !errdefs.IsUnavailable(err) || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want unavailable: %s", node, err, want)
			}
		}
	})
}

func TestTransfersEnd(t *testing.T) {
	down := members()
	down[1].Down = true
	for name, fault := range map[string]func(*cluster){
		"the caller is removed": func(c *cluster) { c.nodes["b"].SetNodes(members()[1:]) },
		"the server is removed": func(c *cluster) { c.nodes["a"].SetNodes(slices.Delete(members(), 1, 2)) },
		"the server goes down":  func(c *cluster) { c.nodes["a"].SetNodes(down) },
		"the server stops":      func(c *cluster) { c.nodes["b"].stop() },
	} {
		for path, addr := range map[string]string{"direct": "b:2377", "relayed": "b:1"} {
			simulate(t, name+"/"+path, func(t *testing.T, c *cluster, _ *rpctest.Network) {
				c.addrs.Store("b", addr)
				body := c.download("a", "b")
				time.Sleep(5 * time.Minute) // a reader may pause
				c.nodes["b"].SetNodes(members())
				if _, err := io.CopyN(io.Discard, body, 3<<20); err != nil {
					t.Fatal("before the fault:", err)
				}
				fault(c)
				if _, err := io.CopyN(io.Discard, body, 16<<20); err == nil || err == io.EOF {
					t.Errorf("got %v, want an error that differs from the end", err)
				}
			})
		}
	}
}

func TestRefusals(t *testing.T) {
	simulate(t, "a removed node", func(t *testing.T, c *cluster, _ *rpctest.Network) {
		c.nodes["b"].SetNodes(members()[1:])
		if err := c.echo("a", "b"); !errdefs.IsUnavailable(err) {
			t.Errorf("got %v, want unavailable", err)
		}
	})
	simulate(t, "a worker neither relays nor vouches", func(t *testing.T, c *cluster, _ *rpctest.Network) {
		for path, want := range map[string]string{pathConnect: "421", pathRelayed: "404"} {
			conn, _, err := c.nodes["a"].client.DialBulk(t.Context(), c.addr("b"))
			if err == nil {
				_, err = handshake(t.Context(), conn, path, "c")
			}
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want status %s", path, err, want)
			}
		}
		c.addrs.Store("m", c.addr("c"))
		if _, err := c.nodes["a"].dialRelayed(t.Context(), "b"); err == nil || !strings.Contains(err.Error(), "not a manager") {
			t.Errorf("a worker at the manager's address: %v", err)
		}
	})
	simulate(t, "a manager does not extend a relayed connection", func(t *testing.T, c *cluster, _ *rpctest.Network) {
		conn, err := c.nodes["m"].dialTunnel(t.Context(), "a", "m") // as another manager would
		if err == nil {
			_, err = handshake(t.Context(), conn, pathConnect, "b")
		}
		if err == nil || !strings.Contains(err.Error(), "only once") {
			t.Errorf("got %v, want a refusal", err)
		}
	})
	simulate(t, "a call for a manager can go to another", func(t *testing.T, c *cluster, _ *rpctest.Network) {
		err := c.nodes["a"].client.Call(t.Context(), c.addr("b"), protocol.PathStatus, nil, nil)
		if !errors.Is(err, rpc.ErrNotSent) || !strings.Contains(err.Error(), "is a worker") {
			t.Errorf("got %v, want a request that was not sent to a worker", err)
		}
	})
}

func TestConnectionsPerNodeAreLimited(t *testing.T) {
	p := newPeers()
	p.set(members())
	defer p.close()
	add := func(node string) (net.Conn, error) { c, _ := net.Pipe(); return p.add(node, c) }
	var last net.Conn
	for range maxPeerConns {
		last, _ = add("a")
	}
	_, above := add("a")
	_, other := add("b")
	last.Close()
	if _, again := add("a"); above == nil || other != nil || again != nil {
		t.Errorf("above the limit: %v; another node: %v; after a close: %v", above, other, again)
	}
}

func FuzzReadHandshake(f *testing.F) {
	f.Add("HTTP/1.1 204 No Content\r\n\r\n")
	f.Add("HTTP/1.1 502 \x1b[2J\r\n\r\n\x1b[2J" + strings.Repeat("x", 5000))
	f.Add("HTTP/1.1 200 OK\r\n\x1b\r\n\r\n")
	f.Fuzz(func(t *testing.T, response string) {
		if err := readHandshake(strings.NewReader(response)); err != nil && (len(err.Error()) > 2100 || strings.ContainsFunc(err.Error(), unicode.IsControl)) {
			t.Errorf("long or unprintable error %q", err)
		}
	})
}
