package gossip

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/long"
)

// limit is the timeout of every wait. Machines that run tests are slow and shared. In a large cluster, the
// reports of a death may also miss a node. That node learns of it from memberlist, which can take more than 20 seconds.
const limit = time.Minute

func TestDeathAndReturn(t *testing.T) {
	// Beside other tests, a process with 50 nodes can get too little time for their joins, which then time out and are repeated.
	for _, n := range []int{3, 10, long.Size(20, 50)} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			c := newCluster(t, n)
			c.startAll()
			c.killMachine(1)
			t.Logf("%d nodes: detected by all after %v", n, c.waitDown(limit, 1).Round(time.Millisecond))
			c.start(1, key(1))
			t.Logf("%d nodes: back on all after %v", n, c.waitDown(limit).Round(time.Millisecond))
		})
	}
}

// A stopped daemon must not take its node out of service: the kernel continues to forward.
func TestDaemonRestart(t *testing.T) {
	c := newCluster(t, 4)
	c.tune = quick
	c.startAll()
	c.stop(2)
	eventually.Within(limit).NoError(c.t, "the others no longer know it", func() error {
		for i, n := range c.running() {
			if alive(n.memberlist())[c.all[2].ID] {
				return fmt.Errorf("node %d still has it", i)
			}
		}
		return nil
	})
	c.always(2*recheckResponsive, "a machine that refuses is alive", c.noneDown)
	c.setDead(2, true) // now the machine fails as well
	c.waitDown(limit, 2)
}

// A node that announces that it leaves is down at once, although its machine answers, and remains so until it
// returns.
func TestLeaving(t *testing.T) {
	c := newCluster(t, 4)
	c.tune = quick
	c.startAll()
	if err := c.nodes[2].Leave(); err != nil {
		t.Fatal(err)
	}
	n := c.nodes[2]
	c.nodes[2] = nil
	c.waitDown(limit, 2)
	if down := n.Down(); len(down) > 0 {
		t.Errorf("the leaving node considers %v down", down)
	}
	c.nodes[2] = n
	c.killMachine(2)
	eventually.Within(limit).NoError(c.t, "the others no longer know it", func() error {
		for i, n := range c.running() {
			if alive(n.memberlist())[c.all[2].ID] {
				return fmt.Errorf("node %d still has it", i)
			}
		}
		return nil
	})
	c.waitDown(limit, 2)
	c.start(2, key(1))
	c.waitDown(limit)
}

// reach depends on the kernel only, not on a daemon.
func TestReach(t *testing.T) {
	l, err := net.Listen("tcp", "127.79.255.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr := l.Addr().(*net.TCPAddr).AddrPort()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	if !(dialer{}).reach(ctx, addr) {
		t.Error("accepted connection reported as silence")
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if !(dialer{}).reach(ctx, addr) {
		t.Error("refused connection reported as silence")
	}
	cancel()
	if !(dialer{}).reach(ctx, addr) {
		t.Error("a response that came while this process was paused reported as silence")
	}
	if (dialer{}).reach(ctx, deafPort(t)) {
		t.Error("timeout reported as an answer")
	}
}

// deafPort returns a port at which all packets are dropped.
func deafPort(t *testing.T) netip.AddrPort {
	var plain net.ListenConfig
	plain.SetMultipathTCP(false) // such sockets take no filter
	l, err := plain.Listen(t.Context(), "tcp", "127.79.255.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	raw, _ := l.(*net.TCPListener).SyscallConn()
	dropAll := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	raw.Control(func(fd uintptr) {
		err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &dropAll)
	})
	if err != nil {
		t.Fatal(err)
	}
	return l.Addr().(*net.TCPAddr).AddrPort()
}

// A node that loses most of its peers at once must assume that the fault is its own.
func TestMostNodesLostAtOnce(t *testing.T) {
	c := newCluster(t, 5)
	c.tune = quick
	c.startAll()
	for _, i := range []int{1, 2, 3} {
		c.stop(i)
	}
	for _, i := range []int{1, 2, 3} {
		c.setDead(i, true) // as if this node's cable were unplugged
	}
	eventually.Within(limit).NoError(c.t, "three nodes are lost", func() error {
		for _, n := range c.running() {
			if len(alive(n.memberlist())) != 2 {
				return errors.New("not yet")
			}
		}
		return nil
	})
	c.always(time.Second, "at most half of the others are down", func() error {
		for i, n := range c.running() {
			if down := n.Down(); len(down) > 2 {
				return fmt.Errorf("node %d considers %v down", i, down)
			}
		}
		return nil
	})
	c.start(1, key(1))
	eventually.Within(limit).NoError(c.t, "with one back, the remaining two are down", func() error {
		for _, i := range []int{0, 4} { // node 1 has never reached them
			if down := c.nodes[i].Down(); len(down) != 2 || down[c.all[1].ID] {
				return fmt.Errorf("node %d considers %v down", i, down)
			}
		}
		return nil
	})
}

func TestWrongKey(t *testing.T) {
	c := newCluster(t, 4)
	for i := range 3 {
		c.start(i, key(1))
	}
	c.waitComplete()
	stranger := c.start(3, key(9))
	c.always(2*time.Second, "a node with another key stays separate", func() error {
		for i, n := range c.running() {
			list := n.memberlist()
			if i != 3 && alive(list)[c.all[3].ID] {
				return fmt.Errorf("node %d lets it in", i)
			}
			if i == 3 && list != nil && len(alive(list)) > 1 {
				return fmt.Errorf("it knows %v", alive(list))
			}
		}
		return c.noneDown() // never reached, so alive
	})
	if err := stranger.SetKeys([][]byte{key(1)}); err != nil {
		t.Fatal(err)
	}
	c.waitComplete() // it joins without a restart
}

func TestNoPortWithoutKey(t *testing.T) {
	c := newCluster(t, 2)
	n := c.start(0)
	c.always(200*time.Millisecond, "no port without a key", func() error {
		if conn, err := net.Dial("tcp", c.all[0].Addr.String()); err == nil {
			conn.Close()
			return errors.New("it listens")
		}
		return nil
	})
	if err := n.SetKeys([][]byte{key(1)}); err != nil {
		t.Fatal(err)
	}
	eventually.Within(limit).NoError(c.t, "it listens", func() error {
		conn, err := net.Dial("tcp", c.all[0].Addr.String())
		if err == nil {
			conn.Close()
		}
		return err
	})
	if err := n.SetKeys([][]byte{[]byte("short")}); !errors.Is(err, ErrKey) {
		t.Errorf("a short key: %v", err)
	}
}

// Managers rotate keys one node at a time, and finish each step everywhere before the next: add the new key,
// use it, remove the old one.
func TestKeyRotation(t *testing.T) {
	c := newCluster(t, 10)
	c.startAll()
	for gen := byte(1); gen <= 3; gen++ {
		old, next := key(gen), key(gen+1)
		for _, step := range [][][]byte{{old, next}, {next, old}, {next}} {
			for _, n := range c.nodes {
				if err := n.SetKeys(step); err != nil {
					t.Fatal(err)
				}
				c.always(40*time.Millisecond, "all nodes stay connected", func() error { return c.complete(len(c.nodes)) })
			}
		}
	}
	c.killMachine(3)
	c.waitDown(limit, 3)
	c.start(3, key(1))
	c.always(time.Second, "the old key is rejected", func() error {
		if list := c.nodes[3].memberlist(); list != nil && len(alive(list)) > 1 {
			return errors.New("the node with the old key is back")
		}
		return nil
	})
	if err := c.nodes[3].SetKeys([][]byte{key(4)}); err != nil {
		t.Fatal(err)
	}
	c.waitComplete()
	c.waitDown(limit)
}

// complete returns an error unless all nodes know n nodes.
func (c *cluster) complete(n int) error {
	for i, node := range c.running() {
		if got := len(alive(node.memberlist())); got != n {
			return fmt.Errorf("node %d knows %d of %d", i, got, n)
		}
	}
	return c.noneDown()
}

func TestPortInUseIsRetried(t *testing.T) {
	c := newCluster(t, 2)
	l, err := net.Listen("tcp", c.all[0].Addr.String())
	if err != nil {
		t.Fatal(err)
	}
	n := c.start(0, key(1))
	c.always(100*time.Millisecond, "Run continues", func() error {
		if n.memberlist() != nil {
			return errors.New("the port is used twice")
		}
		return nil
	})
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	eventually.Within(limit).NoError(c.t, "the port is taken when it is free", func() error {
		if n.memberlist() == nil {
			return errors.New("not yet")
		}
		return nil
	})
}

// Firewalls of other nodes may admit only the advertised address. Behind NAT the kernel chooses the source.
func TestConnectionsStartAtTheAdvertisedAddress(t *testing.T) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	peer := listener.Addr().(*net.TCPAddr).AddrPort()
	for advertised, want := range map[string]string{"127.0.0.9": "127.0.0.9", "203.0.113.9": "127.0.0.1", "::1": "127.0.0.1"} {
		own := dialer(netip.MustParseAddr(advertised))
		p, err := own.openProber(peer)
		if err != nil {
			t.Fatal(err)
		}
		defer p.close()
		for i, connect := range []func(){p.probe, p.probe, func() { own.reach(t.Context(), peer) }} {
			connect()
			if err := listener.SetDeadline(time.Now().Add(time.Minute)); err != nil {
				t.Fatal(err)
			}
			conn, err := listener.Accept()
			if err != nil {
				t.Fatal(err)
			}
			conn.Close()
			if got := conn.RemoteAddr().(*net.TCPAddr).IP.String(); got != want {
				t.Errorf("advertising %s, connection %d came from %s, want %s", advertised, i, got, want)
			}
		}
	}
}
