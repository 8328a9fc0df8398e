package sockdiag

import (
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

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

func TestAppendSockets(t *testing.T) {
	message := func(kind uint16, body ...byte) []byte {
		m := make([]byte, unix.SizeofNlMsghdr, unix.SizeofNlMsghdr+len(body))
		binary.NativeEndian.PutUint32(m, uint32(cap(m)))
		binary.NativeEndian.PutUint16(m[4:], kind)
		return append(m, body...)
	}
	body := [messageSize]byte{unix.AF_INET, stateListen, 0, 0, 0, 80, 0, 0, 192, 0, 2, 1}
	socket := message(unix.SOCK_DIAG_BY_FAMILY, body[:]...)
	want := Socket{Local: netip.MustParseAddrPort("192.0.2.1:80"), Remote: netip.MustParseAddrPort("0.0.0.0:0"), family: unix.AF_INET, id: [idSize]byte(body[4:])}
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
		got, last, err := appendSockets(nil, c.response)
		if !slices.Equal(got, slices.Repeat([]Socket{want}, c.sockets)) || last != c.last || (err != nil) != c.fails {
			t.Errorf("%s: %v, %v, %v", name, got, last, err)
		}
	}
}

func TestDestroyResetsAnIdleConnection(t *testing.T) {
	c, err := Open()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, addr := range []string{"127.0.0.1:0", "[::1]:0"} {
		l, err := net.Listen("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		client, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		server, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer server.Close()
		all, err := c.Sockets()
		i := slices.IndexFunc(all, func(s Socket) bool {
			return s.Local.String() == server.LocalAddr().String() && s.Remote.String() == server.RemoteAddr().String()
		})
		if i < 0 {
			t.Fatalf("the server's socket is not among %v: %v", all, err)
		}
		if err := c.Destroy(all[i]); errors.Is(err, unix.EPERM) || errors.Is(err, unix.EOPNOTSUPP) {
			t.Skip("needs root and CONFIG_INET_DIAG_DESTROY:", err)
		}
		client.SetDeadline(time.Now().Add(time.Minute))
		if _, err := client.Read(make([]byte, 1)); !errors.Is(err, unix.ECONNRESET) {
			t.Errorf("the client got %v, want a reset", err)
		}
	}
}

func TestReceiversSayWhatTheyAreBoundTo(t *testing.T) {
	c, err := Open()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, kind := range []int{unix.SOCK_STREAM, unix.SOCK_DGRAM} {
		for only := range 2 {
			fd, err := unix.Socket(unix.AF_INET6, kind, 0)
			if err != nil {
				t.Skip(err)
			}
			defer unix.Close(fd)
			var stat unix.Stat_t
			if err := errors.Join(unix.BindToDevice(fd, "lo"), unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_V6ONLY, only),
				unix.Bind(fd, &unix.SockaddrInet6{}), unix.Fstat(fd, &stat)); err != nil {
				t.Fatal(err)
			}
			unix.Listen(fd, 1) // fails for UDP
			all, err := c.Receivers()
			if kind == unix.SOCK_DGRAM && errors.Is(err, ErrOnlyTCP) {
				t.Skip("needs CONFIG_INET_UDP_DIAG:", err)
			}
			if !slices.ContainsFunc(all, func(s Socket) bool { return uint64(s.inode) == stat.Ino && s.Device == 1 && s.OnlyIPv6 == (only == 1) }) {
				t.Errorf("no socket of type %d on lo with IPV6_V6ONLY=%d: %v, %v", kind, only, all, err)
			}
		}
	}
}
