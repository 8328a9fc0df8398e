package dataplane

import (
	"flag"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/test/support/packets"
)

var (
	soakTime = flag.Duration("soak.time", 0, "duration of TestTableAgainstConntrack")
	soakRate = flag.Int("soak.rate", 1200, "its new connections per second, of which five in six are abandoned")
)

// With real timers and the limit of a small node, the tables refuse nobody. They hold at most twice as many connections as the kernel's
// conntrack, which sees the same traffic at the client. When traffic falls, a table follows only with its next sweep, up to a minute
// later. So the comparison is with conntrack's highest count in the last minute.
func TestTableAgainstConntrack(t *testing.T) {
	if *soakTime == 0 {
		t.Skip("make test-long runs this test in its step connections, and so does -soak.time")
	}
	l := newLab(t, "DATAPLANE_TEST_CONNECTIONS=98304")
	defer l.blame()
	l.nft(l.client, "add table ip t; add chain ip t c { type filter hook output priority 0; }; add rule ip t c ct state new counter")
	l.sh("ip", "-n", l.client, "route", "add", "local", "100.64.0.0/16", "dev", "lo")
	for _, n := range l.nodes {
		l.sh("ip", "-n", n.ns, "route", "add", "100.64.0.0/16", "via", clientAddr)
	}
	server := l.task(l.nodes[1])
	l.live(server)
	l.settle()
	l.serveVisitors(server.ns)

	var visitors sync.WaitGroup
	var visits, skipped, failures atomic.Int64
	began := time.Now()
	report := func(err error) {
		if err != nil && failures.Add(1) < 10 {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	}
	later := func(rest func() error) { visitors.Go(func() { report(rest()) }) }
	const workers = 8
	for range workers {
		visitors.Go(func() {
			_ = in(l.client, func() error {
				for n := visits.Add(1); time.Since(began) < *soakTime; n = visits.Add(1) {
					wait := time.Until(began.Add(time.Duration(n) * time.Second / time.Duration(*soakRate)))
					if wait < -time.Second { // after a pause of this process, catching up would be a flood that conntrack cannot hold either
						skipped.Add(1)
						continue
					}
					time.Sleep(wait)
					report(visit(l.nodes[0].published(), later))
				}
				return nil
			})
		})
	}
	const interval = 10 * time.Second
	most, lastMinute := 0.0, make([]int, time.Minute/interval)
	for time.Since(began) < *soakTime {
		time.Sleep(interval)
		tracked, err := strconv.Atoi(strings.TrimSpace(l.sh("ip", "netns", "exec", l.client, "sysctl", "-n", "net.netfilter.nf_conntrack_count")))
		l.check(err)
		entry, backend := l.occupied(l.nodes[0]), l.occupied(l.nodes[1])
		lastMinute = append(lastMinute[1:], tracked)
		most = max(most, float64(max(entry, backend))/float64(slices.Max(lastMinute)))
		t.Logf("%v: %d visits; conntrack %d, entry node %d, task's node %d",
			time.Since(began).Round(time.Second), visits.Load()-skipped.Load(), tracked, entry, backend)
	}
	visitors.Wait()
	if most > 2 || failures.Load() > 0 {
		t.Errorf("%d visits failed, and a table had up to %.2f times the entries of conntrack", failures.Load(), most)
	}
}

// What a visitor asks the server for, as its first byte.
const (
	serverCloses = iota
	serverEchoes
)

func (l *lab) serveVisitors(ns string) {
	l.t.Helper()
	var listener net.Listener
	l.check(in(ns, func() (err error) {
		listener, err = (&net.ListenConfig{KeepAlive: -1}).Listen(l.t.Context(), "tcp", ":"+strconv.Itoa(taskPort))
		return err
	}))
	l.t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for {
			c, err := listener.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				wish := make([]byte, 1)
				if _, err := c.Read(wish); err == nil && wish[0] == serverEchoes {
					_, _ = io.Copy(c, c)
				}
			}()
		}
	}()
}

// visit opens a connection from a random address. Most visitors read until the server closes, and then vanish, like a phone that sleeps.
// The others reset their connection or close it, some after minutes of silence.
func visit(to string, later func(func() error)) error {
	from := netip.AddrPortFrom(netip.AddrFrom4([4]byte{100, 64, byte(rand.IntN(250)), byte(1 + rand.IntN(250))}), 0)
	conn, err := packets.Dialer{Network: "tcp", From: from, To: to, Timeout: time.Minute}.Dial()
	if err != nil {
		return err
	}
	c, kind := conn.(*net.TCPConn), rand.IntN(600)
	_ = c.SetKeepAlive(false)
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	if kind < 500 {
		return abandon(c)
	}
	if _, err := c.Write([]byte{serverEchoes}); err != nil {
		return err
	}
	echo := &talk{client: c, server: c, up: true}
	if err := echo.works(); err != nil {
		return err
	}
	switch {
	case kind < 530:
		_ = c.SetLinger(0)
	case kind == 599:
		later(func() error {
			defer c.Close()
			time.Sleep(rand.N(min(*soakTime/4, 5*time.Minute)))
			return echo.works()
		})
		return nil
	}
	return c.Close()
}

func abandon(c *net.TCPConn) error {
	defer c.Close()
	if _, err := c.Write([]byte{serverCloses}); err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, c); err != nil {
		return err
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	return raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_QUICKACK, 1) // it acknowledges the FIN
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_REPAIR, 1)   // and closes without a packet
	})
}
