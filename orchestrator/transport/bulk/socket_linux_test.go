package bulk

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/test/support/eventually"
)

var (
	linkRate  = flag.Int("link.mbit", 0, "run TestSlowLink with this rate; needs root")
	linkFlows = flag.Int("link.flows", 8, "concurrent transfers in TestSlowLink")
)

// namespace is a network namespace, and its rpc.Network.
type namespace struct{ *os.File }

// onThread calls f on a thread that ends with it.
func onThread(f func() error) error {
	done := make(chan error)
	go func() { runtime.LockOSThread(); done <- f() }()
	return <-done
}

func newNamespace(t *testing.T) (ns namespace) {
	err := onThread(func() (err error) {
		if err = unix.Unshare(unix.CLONE_NEWNET); err == nil {
			ns.File, err = os.Open("/proc/thread-self/ns/net")
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ns.Close() })
	ns.sh(t, "ip link set lo up")
	return ns
}

func inside[T any](ns namespace, f func() (T, error)) (out T, err error) {
	err = onThread(func() (err error) {
		if err = unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err == nil {
			out, err = f()
		}
		return err
	})
	return out, err
}

func (ns namespace) sh(t *testing.T, format string, args ...any) {
	if out, err := inside(ns, exec.Command("sh", "-ec", fmt.Sprintf(format, args...)).CombinedOutput); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

func (ns namespace) Listen(ctx context.Context, addr string) (net.Listener, error) {
	return inside(ns, func() (net.Listener, error) { return rpc.TCP().Listen(ctx, addr) })
}

func (ns namespace) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return inside(ns, func() (net.Conn, error) { return rpc.TCP().Dial(ctx, addr) })
}

// slowLink returns the hosts 10.0.0.2 and 10.0.1.2. The router between them queues up to three seconds, and their default congestion
// control fills that.
func slowLink(t *testing.T) (hosts [2]namespace) {
	router := newNamespace(t)
	for i := range hosts {
		hosts[i] = newNamespace(t)
		router.sh(t, `ip link add to%[1]d up type veth peer eth0 netns /proc/%[2]d/fd/%[3]d; ip addr add 10.0.%[1]d.1/24 dev to%[1]d
			tc qdisc add dev to%[1]d root tbf rate %[4]dmbit burst %[5]dk latency 3s; echo 1 >/proc/sys/net/ipv4/ip_forward`, i, os.Getpid(), hosts[i].Fd(), *linkRate, 3+*linkRate/8)
		hosts[i].sh(t, `ip link set eth0 up; ip addr add 10.0.%[1]d.2/24 dev eth0; ip route add default via 10.0.%[1]d.1
			echo reno >/proc/sys/net/ipv4/tcp_congestion_control`, i)
	}
	return hosts
}

type counter struct{ atomic.Int64 }

func (c *counter) Write(b []byte) (int, error) { c.Add(int64(len(b))); return len(b), nil }

// Transfers use a slow link fully, and a round trip beside them stays well below raft's timeout of 600 ms.
// With -link.mbit=10, transfers reach 9.3 Mbit/s. The longest round trip is 156 ms with -link.flows=4, and 432 ms with 16, which exceeds the test's
// limit of 400 ms.
func TestSlowLink(t *testing.T) {
	if *linkRate == 0 {
		t.Skip("needs -link.mbit")
	}
	for _, path := range []string{"direct", "relayed"} {
		t.Run(path, func(t *testing.T) {
			hosts := slowLink(t)
			c := newCluster(t, func(node string) (rpc.Network, string) {
				if node == "b" {
					return hosts[1], "10.0.1.2:0"
				}
				return hosts[0], "10.0.0.2:0"
			})
			if path == "relayed" {
				c.addrs.Store("b", "10.0.1.2:1")
			}
			var received counter
			var trips []time.Duration
			began := time.Now()
			for flows := 0; time.Since(began) < 25*time.Second; time.Sleep(50 * time.Millisecond) {
				if flows++; flows <= *linkFlows {
					go io.Copy(&received, c.download("a", "b"))
				}
				sent := time.Now()
				hosts[0].Dial(t.Context(), "10.0.1.2:1") // the refusal takes one round trip
				trips = append(trips, time.Since(sent))
			}
			slices.Sort(trips)
			mbit := float64(received.Load()) * 8e-6 / time.Since(began).Seconds()
			t.Logf("%.1f Mbit/s; round trips: median %v, longest %v", mbit, trips[len(trips)/2], slices.Max(trips))
			if slices.Max(trips) > 400*time.Millisecond || mbit < 0.7*float64(*linkRate) {
				t.Error("want at most 400 ms, and 70% of the link")
			}
		})
	}
}

// A writer that waits for its window notices when the reader is gone.
func TestWriteEndsWithItsConnection(t *testing.T) {
	c := newCluster(t, func(string) (rpc.Network, string) { return rpc.TCP(), "127.0.0.1:0" })
	for _, addr := range []string{c.addr("b"), c.addr("c")} { // direct, relayed
		c.addrs.Store("b", addr)
		began, body := time.Now(), c.download("a", "b")
		if _, err := io.CopyN(io.Discard, body, 20<<20); err != nil {
			t.Fatal(err)
		}
		t.Log("20 MiB in", time.Since(began))
		time.Sleep(4 * targetDelay) // the buffers fill
		body.Close()
		eventually.True(t, "the server closes the connection", func() bool {
			p := c.nodes["b"].peers
			p.mu.Lock()
			defer p.mu.Unlock()
			return len(p.open) == 0
		})
	}
}
