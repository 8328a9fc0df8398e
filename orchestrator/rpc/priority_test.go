package rpc

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// tcpPair returns both ends of a connection over loopback.
func tcpPair(t testing.TB) (near, far *net.TCPConn) {
	t.Helper()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if near, err = net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr)); err != nil {
		t.Fatal(err)
	}
	if far, err = l.AcceptTCP(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { near.Close(); far.Close() })
	return near, far
}

// polling returns a connection that always treats the process as congested.
func polling(c net.Conn) net.Conn {
	p := withPriority(c).(*priorityConn)
	p.congested = func() bool { return true }
	return p
}

func TestPollingTransfersMoreThanTheSocketsHold(t *testing.T) {
	near, far := tcpPair(t)
	sent := make([]byte, 16<<20)
	rand.Read(sent)
	written := make(chan error, 1)
	go func() {
		n, err := polling(near).Write(sent)
		if err == nil && n != len(sent) {
			err = io.ErrShortWrite
		}
		written <- errors.Join(err, near.Close())
	}()
	got, err := io.ReadAll(polling(far))
	if err = errors.Join(err, <-written); err != nil || !bytes.Equal(got, sent) {
		t.Fatalf("%d of %d bytes, %v", len(got), len(sent), err)
	}
}

func TestPollingEndsLikeARead(t *testing.T) {
	for name, c := range map[string]struct {
		end  func(near, far *net.TCPConn) error
		want error
	}{
		"deadline":    {func(near, _ *net.TCPConn) error { return near.SetReadDeadline(time.Now()) }, os.ErrDeadlineExceeded},
		"closed":      {func(near, _ *net.TCPConn) error { return near.Close() }, net.ErrClosed},
		"peer closes": {func(_, far *net.TCPConn) error { return far.Close() }, io.EOF},
		"peer resets": {func(_, far *net.TCPConn) error { return errors.Join(far.SetLinger(0), far.Close()) }, syscall.ECONNRESET},
	} {
		t.Run(name, func(t *testing.T) {
			near, far := tcpPair(t)
			ended := make(chan error, 1)
			time.AfterFunc(3*maxPoll, func() { ended <- c.end(near, far) })
			if n, err := polling(near).Read(make([]byte, 1)); n != 0 || !errors.Is(err, c.want) {
				t.Errorf("read %d bytes, %v; want %v", n, err, c.want)
			}
			if err := <-ended; err != nil {
				t.Fatal(err)
			}
		})
	}
}

func TestPollingEndsAfterTheCongestion(t *testing.T) {
	busy := false
	c := &priorityConn{congested: func() bool { return busy }}
	if c.polls() {
		t.Error("polls without congestion")
	}
	busy = true
	c.polls()
	if busy = false; !c.polls() {
		t.Error("does not poll between two bursts")
	}
	if c.pollUntil.Store(new(time.Now())); c.polls() {
		t.Error("polls after congestionTime")
	}
}

// congest keeps n goroutines runnable until the test ends. Each works for 100 µs at a time, like the session of a node.
func congest(t testing.TB, n int) {
	var stop atomic.Bool
	var workers sync.WaitGroup
	for range n {
		workers.Go(func() {
			for !stop.Load() {
				for began := time.Now(); time.Since(began) < 100*time.Microsecond; {
				}
				runtime.Gosched()
			}
		})
	}
	t.Cleanup(func() { stop.Store(true); workers.Wait() })
}

func TestCongestionIsDetected(t *testing.T) {
	congest(t, 4*congestedAt*runtime.GOMAXPROCS(0))
	if !congested() {
		t.Error("not congested")
	}
}

// BenchmarkRoundTripWhileCongested measures a heartbeat and its response behind 2,000 runnable goroutines.
func BenchmarkRoundTripWhileCongested(b *testing.B) {
	for name, wrap := range map[string]func(net.Conn) net.Conn{"plain": func(c net.Conn) net.Conn { return c }, "priority": withPriority} {
		b.Run(name, func(b *testing.B) {
			near, far := tcpPair(b)
			client, server := wrap(near), wrap(far)
			congest(b, 2000)
			go func() { _, _ = io.Copy(struct{ io.Writer }{server}, struct{ io.Reader }{server}) }() // until the connection is closed
			for message := make([]byte, 1); b.Loop(); {
				if _, err := client.Write(message); err != nil {
					b.Fatal(err)
				}
				if _, err := client.Read(message); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
