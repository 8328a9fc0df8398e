package doctor

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/overlay/wellknown"
)

// This file connects to the published port of a trial.

// SendWord sends word to each client.
func SendWord(l net.Listener, word string) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		_, _ = io.WriteString(conn, word+"\n") // the client reports errors
		_ = conn.Close()
	}
}

// CallResult is the result of connecting to a published port.
type CallResult struct {
	// Error is empty if the container has sent its word.
	Error string
	// LostSYN says that the kernel had to repeat the first packet of each connection.
	LostSYN bool `json:",omitempty"`
}

// Call connects to a published port of a container, until the container sends word or ctx ends.
func Call(ctx context.Context, addr netip.AddrPort, word string) CallResult {
	return caller{}.call(ctx, addr, word)
}

// CallPeer is like Call, for a port of another node. That node is being tested, so the connections also leave this one if its firewall
// drops outgoing packets by default.
func CallPeer(ctx context.Context, addr netip.AddrPort, word string) CallResult {
	mark := func(_, _ string, raw syscall.RawConn) error {
		return raw.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_MARK, wellknown.OpenMark) // few firewalls need it
		})
	}
	return caller{net.Dialer{Control: mark}}.call(ctx, addr, word)
}

// caller makes the connections of one call.
type caller struct{ dialer net.Dialer }

func (c caller) call(ctx context.Context, addr netip.AddrPort, word string) CallResult {
	if err := c.awaitWord(ctx, addr, word); err != nil {
		return CallResult{Error: err.Error()}
	}
	return CallResult{LostSYN: c.losesSYN(ctx, addr, word)}
}

// losesSYN reports whether all of several connections to a working port repeat their SYN. One may do so by chance.
func (c caller) losesSYN(ctx context.Context, addr netip.AddrPort, word string) bool {
	repeated := make([]bool, 4)
	var calls sync.WaitGroup
	for i := range repeated {
		calls.Go(func() { repeated[i], _ = c.callOnce(ctx, addr, word) })
	}
	calls.Wait()
	return !slices.Contains(repeated, false)
}

func (c caller) awaitWord(ctx context.Context, addr netip.AddrPort, word string) error {
	_, err := c.callOnce(ctx, addr, word)
	for err != nil && tick.Sleep(ctx, tryPause) {
		_, next := c.callOnce(ctx, addr, word)
		if end, limited := ctx.Deadline(); next != nil && limited && time.Until(end) <= 0 {
			break // an attempt that was cut short would make a closed port look like a filtered one
		}
		err = next
	}
	return err
}

// callTime is the timeout of one attempt. It leaves time for a second one, since the first may be too early.
const callTime = 1500 * time.Millisecond

func (c caller) callOnce(ctx context.Context, addr netip.AddrPort, word string) (repeatedSYN bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	conn, err := c.dialer.DialContext(ctx, "tcp", addr.String())
	if err != nil {
		return false, err
	}
	defer conn.Close()
	return hasRetransmitted(conn.(*net.TCPConn)), readWord(ctx, conn, word)
}

func hasRetransmitted(conn *net.TCPConn) (yes bool) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) { // it fails only for a closed socket
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		yes = err == nil && info.Total_retrans > 0
	})
	return yes
}

func readWord(ctx context.Context, conn net.Conn, word string) error {
	deadline, _ := ctx.Deadline()
	if err := conn.SetDeadline(deadline); err != nil {
		return err
	}
	said, err := io.ReadAll(io.LimitReader(conn, int64(len(word))+1))
	if err != nil {
		return err
	}
	if strings.TrimSpace(string(said)) != word {
		return fmt.Errorf("%s: another program responds", conn.RemoteAddr())
	}
	return nil
}
