package coalesce

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"testing"
	"time"
)

// patient is a connection whose writes wait for a test that is slow to read.
type patient struct{ net.Conn }

func (patient) SetWriteDeadline(time.Time) error { return nil }

func TestBytesArriveInOrderBeforeTheClose(t *testing.T) {
	near, far := net.Pipe()
	c, source := newClient(patient{near}), rand.NewChaCha8([32]byte{})
	want := make([]byte, 1<<20)
	_, _ = source.Read(want)
	go func() {
		defer c.Close()
		for rest, sizes := bytes.NewBuffer(want), rand.New(source); rest.Len() > 0; {
			_, _ = c.Write(rest.Next(sizes.IntN(1 << sizes.IntN(18))))
		}
	}()
	if got, err := io.ReadAll(far); err != nil || !bytes.Equal(got, want) {
		t.Fatalf("read %d bytes, %v; want the %d written ones", len(got), err, len(want))
	}
	if _, err := c.Write([]byte("x")); !errors.Is(err, net.ErrClosed) {
		t.Fatalf("write after Close: %v, want net.ErrClosed", err)
	}
}

func TestWritesAreJoined(t *testing.T) {
	near, far := net.Pipe()
	c := newClient(patient{near})
	for range 100 {
		_, _ = c.Write([]byte("x"))
	}
	go c.Close()
	first, _ := far.Read(make([]byte, 100))
	second, _ := far.Read(make([]byte, 100))
	if first+second != 100 {
		t.Fatalf("two reads got %d and %d bytes, want all 100", first, second)
	}
}

func TestPeerThatDoesNotRead(t *testing.T) {
	near, _ := net.Pipe()
	c, accepted := newClient(near), make(chan int64)
	_, _ = c.Write([]byte("x"))
	_ = c.SetWriteDeadline(time.Now().Add(20 * time.Millisecond))
	go func() {
		n, _ := io.CopyBuffer(c, io.LimitReader(rand.NewChaCha8([32]byte{}), 10*maxQueued), make([]byte, 1<<10))
		accepted <- n
	}()
	if n := <-accepted; n > 2*maxQueued {
		t.Errorf("%d bytes were accepted, want at most %d", n, 2*maxQueued)
	}
	if _, err := c.Write([]byte("x")); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("write after a failure: %v, want the timeout", err)
	}

	near, _ = net.Pipe()
	c = newClient(near)
	_, _ = c.Write([]byte("x"))
	if err := c.Close(); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("Close with unsent bytes: %v, want a timeout", err)
	}
}
