package sockdiag

import (
	"encoding/binary"
	"net"
	"net/netip"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

func TestListeners(t *testing.T) {
	c, err := Open()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, addr := range []string{"127.0.0.1:0", "[::1]:0"} {
		l, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(netip.MustParseAddrPort(addr)))
		if err != nil {
			t.Fatal(err)
		}
		want := Listener{Addr: netip.MustParseAddrPort(l.Addr().String()), Inode: inodeOf(t, l)}
		if all, err := c.Listeners(); !slices.Contains(all, want) {
			t.Errorf("%v is not among %v: %v", want, all, err)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		if all, err := c.Listeners(); slices.Contains(all, want) || err != nil {
			t.Errorf("after %v was closed: %v, %v", want, all, err)
		}
	}
}

func inodeOf(t *testing.T, l *net.TCPListener) uint32 {
	t.Helper()
	f, err := l.File()
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var stat unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &stat); err != nil {
		t.Fatal(err)
	}
	return uint32(stat.Ino)
}

func TestAppendListeners(t *testing.T) {
	message := func(kind uint16, body ...byte) []byte {
		m := make([]byte, unix.SizeofNlMsghdr, unix.SizeofNlMsghdr+len(body))
		binary.NativeEndian.PutUint32(m, uint32(cap(m)))
		binary.NativeEndian.PutUint16(m[4:], kind)
		return append(m, body...)
	}
	body := [messageSize]byte{unix.AF_INET, stateListen, 0, 0, 0, 80, 0, 0, 192, 0, 2, 1}
	socket := message(unix.SOCK_DIAG_BY_FAMILY, body[:]...)
	want := Listener{Addr: netip.MustParseAddrPort("192.0.2.1:80")}
	refused := binary.NativeEndian.AppendUint32(nil, ^uint32(unix.ENOENT)+1) // negative
	for name, c := range map[string]struct {
		response    []byte
		sockets     int
		last, fails bool
	}{
		"two":       {slices.Concat(socket, socket), 2, false, false},
		"end":       {message(unix.NLMSG_DONE, 0, 0, 0, 0), 0, true, false},
		"refused":   {message(unix.NLMSG_ERROR, refused...), 0, true, true},
		"no module": {message(unix.NLMSG_DONE, refused...), 0, true, true},
		"cut":       {socket[:20], 0, true, true},
		"empty":     {nil, 0, false, false},
	} {
		got, last, err := appendListeners(nil, c.response)
		if !slices.Equal(got, slices.Repeat([]Listener{want}, c.sockets)) || last != c.last || (err != nil) != c.fails {
			t.Errorf("%s: %v, %v, %v", name, got, last, err)
		}
	}
}
