package overlaytest

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// Secret is the text that tests send and that a Wire looks for.
const Secret = "what nobody on the wire may read"

// Wire counts the packets of a device.
type Wire struct {
	fd      int
	port    uint16
	secrets [][]byte
	// sealed counts WireGuard packets, and clear counts other packets that contain a secret. rests counts the reads
	// that found no packet.
	sealed, clear, rests atomic.Int64
	stop, done           chan struct{}
}

// quiet is how long no packet may arrive before all are considered read.
const quiet = 100 * time.Millisecond

// Tap inspects all frames that a device in the calling thread's network namespace sends and receives. It
// searches for Secret, and for two inner addresses next to each other, as in a packet's header. WireGuard uses
// the UDP port and the next one.
func Tap(device string, port uint16, inner ...[2]string) (*Wire, error) {
	w := &Wire{port: port, secrets: [][]byte{[]byte(Secret)}, stop: make(chan struct{}), done: make(chan struct{})}
	for _, pair := range inner {
		for i := range 2 {
			w.secrets = append(w.secrets, append(netip.MustParseAddr(pair[i]).AsSlice(), netip.MustParseAddr(pair[1-i]).AsSlice()...))
		}
	}
	dev, err := net.InterfaceByName(device)
	if err != nil {
		return nil, fmt.Errorf("capture on %s: %w", device, err)
	}
	all := binary.NativeEndian.Uint16([]byte{0, unix.ETH_P_ALL})
	if w.fd, err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, int(all)); err != nil {
		return nil, fmt.Errorf("capture on %s: %w", device, err)
	}
	_ = unix.SetsockoptInt(w.fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 64<<20)
	wait := unix.NsecToTimeval(quiet.Nanoseconds())
	_ = unix.SetsockoptTimeval(w.fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &wait)
	if err := unix.Bind(w.fd, &unix.SockaddrLinklayer{Protocol: all, Ifindex: dev.Index}); err != nil {
		_ = unix.Close(w.fd)
		return nil, fmt.Errorf("capture on %s: %w", device, err)
	}
	go w.read()
	return w, nil
}

// Close stops the capture.
func (w *Wire) Close() {
	close(w.stop)
	<-w.done
	_ = unix.Close(w.fd)
}

// Clear returns how many packets contained a secret.
func (w *Wire) Clear() int64 { return w.clear.Load() }

// OnlySealed returns an error if a packet contained a secret, or if no packet was encrypted. It first waits
// until all packets are read.
func (w *Wire) OnlySealed() error {
	rests, deadline := w.rests.Load(), time.Now().Add(time.Minute)
	for w.rests.Load() == rests && time.Now().Before(deadline) {
		time.Sleep(quiet / 10) //nolint:forbidigo // a polling helper
	}
	if sealed, clear := w.sealed.Load(), w.clear.Load(); sealed == 0 || clear != 0 {
		return fmt.Errorf("captured %d encrypted packets, and %d with readable contents", sealed, clear)
	}
	return nil
}

func (w *Wire) read() {
	defer close(w.done)
	buf := make([]byte, 1<<17)
	for {
		select {
		case <-w.stop:
			return
		default:
		}
		n, _, err := unix.Recvfrom(w.fd, buf, 0)
		if err != nil {
			w.rests.Add(1) // no packet arrived
			continue
		}
		if w.isSealed(buf[:n]) {
			w.sealed.Add(1)
		}
		for _, s := range w.secrets {
			if bytes.Contains(buf[:n], s) {
				w.clear.Add(1)
			}
		}
	}
}

// isSealed reports whether a frame is a UDP packet to one of WireGuard's ports.
func (w *Wire) isSealed(frame []byte) bool {
	const ether, ip4, ip6 = 14, 20, 40
	at := ether + ip4
	switch {
	case len(frame) > ether+ip6+4 && frame[12] == 0x86 && frame[ether+6] == unix.IPPROTO_UDP:
		at = ether + ip6
	case len(frame) <= ether+ip4+4 || frame[12] != 0x08 || frame[ether+9] != unix.IPPROTO_UDP:
		return false
	}
	port := binary.BigEndian.Uint16(frame[at+2:])
	return port == w.port || port == w.port+1
}
