package sockdiag

import (
	"errors"
	"net"
	"net/netip"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/overlaytest"
)

// Whether NAT translates a segment can depend on its distance from the random sequence numbers, so the test takes many connections.
func TestTickleThroughNAT(t *testing.T) {
	overlaytest.OwnNamespace(t)
	overlaytest.Command(t, "ip", "link", "set", "lo", "up")
	overlaytest.Command(t, "nft", "add table t; add chain t c { type nat hook postrouting priority 100; }; add rule t c snat to 127.0.0.2")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(err)
	defer l.Close()
	for i := range 60 {
		client, err := net.Dial("tcp", l.Addr().String())
		must(err)
		defer client.Close()
		server, err := l.AcceptTCP()
		must(err)
		defer server.Close()
		var want error
		if i%2 == 0 { // in this mode, a socket closes without a word
			raw, err := server.SyscallConn()
			must(err)
			must(raw.Control(func(fd uintptr) { must(unix.SetsockoptInt(int(fd), unix.SOL_TCP, unix.TCP_REPAIR, 1)) }))
			must(server.Close())
			want = unix.ECONNRESET
		}
		must(Tickle(netip.MustParseAddrPort(l.Addr().String()), netip.MustParseAddrPort(server.RemoteAddr().String())))
		server.Write([]byte{1})
		must(client.SetDeadline(time.Now().Add(10 * time.Second))) // before its first keepalive
		if _, err := client.Read(make([]byte, 1)); !errors.Is(err, want) {
			t.Fatalf("connection %d: got %v, want %v", i, err, want)
		}
	}
}
