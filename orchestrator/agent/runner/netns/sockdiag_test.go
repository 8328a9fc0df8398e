package netns

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func TestDiag(t *testing.T) {
	d, err := openDiag("/proc", os.Getpid())
	if errors.Is(err, unix.EPERM) {
		t.Skip("only root may enter network namespaces")
	}
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	for _, addr := range []string{"127.0.0.1:0", "[::]:0"} {
		l, err := net.Listen("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		port := map[uint16]bool{netip.MustParseAddrPort(l.Addr().String()).Port(): true}
		if found, err := d.listensOn(port); !found || err != nil {
			t.Errorf("listening on %s: %v, %v", addr, found, err)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		if found, err := d.listensOn(port); found || err != nil {
			t.Errorf("not listening any more on %s: %v, %v", addr, found, err)
		}
	}
	d.process = "/proc/none"
	if _, err := d.listensOn(nil); err == nil {
		t.Error("no error after the process has ended")
	}
}

// A container without a health check is running once it listens, so this is part of each start.
func BenchmarkListening(b *testing.B) {
	ports := map[uint16]bool{1: true}
	b.Run("sock_diag", func(b *testing.B) {
		d, err := openDiag("/proc", os.Getpid())
		if err != nil {
			b.Skip(err)
		}
		defer d.Close()
		for b.Loop() {
			if _, err := d.listensOn(ports); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("tables", func(b *testing.B) {
		for b.Loop() {
			if _, err := anySocket("/proc", os.Getpid(), func(s socket) bool { return ports[s.port] }); err != nil {
				b.Fatal(err)
			}
		}
	})
}
