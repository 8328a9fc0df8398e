package cost

import (
	"errors"
	"fmt"
	"net/netip"

	"golang.org/x/sys/unix"
)

const (
	datagramSize = 64
	bulkSize     = 60_000
	// burst is the number of datagrams that are sent before any is read.
	burst = 32
	// patience is how long a packet may take, in seconds.
	patience = 10
)

// ends has the sockets at both ends of a path.
type ends struct {
	Path
	clientNetns          int
	listener             int
	tcpClient, tcpServer int
	udpClient, udpServer int
	buffer               []byte
	// files has all of the above that are open.
	files []int
}

func (e *ends) open() (err error) {
	e.buffer = make([]byte, bulkSize)
	everywhere := netip.AddrPortFrom(netip.IPv4Unspecified(), e.To.Port())
	if e.To.Addr().Is6() {
		everywhere = netip.AddrPortFrom(netip.IPv6Unspecified(), e.To.Port())
	}
	// keep opens a file, unless an earlier step has failed.
	keep := func(open func() (int, error)) (fd int) {
		if err == nil {
			fd, err = open()
		}
		if err == nil {
			e.files = append(e.files, fd)
		}
		return fd
	}
	keep(func() (int, error) { return enter(e.Server) })
	e.listener = keep(func() (int, error) { return socket(unix.SOCK_STREAM, everywhere, listen) })
	e.udpServer = keep(func() (int, error) { return socket(unix.SOCK_DGRAM, everywhere, unix.Bind) })
	e.clientNetns = keep(func() (int, error) { return enter(e.Client) })
	e.udpClient = keep(func() (int, error) { return socket(unix.SOCK_DGRAM, e.To, connect) })
	e.tcpClient = keep(func() (int, error) { return socket(unix.SOCK_STREAM, e.To, connect) })
	e.tcpServer = keep(e.accept)
	return err
}

func (e *ends) close() {
	for _, fd := range e.files {
		_ = unix.Close(fd)
	}
}

// enter moves the thread to a network namespace, and returns its open file.
func enter(netns string) (int, error) {
	fd, err := unix.Open(netns, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, fmt.Errorf("%s: %w", netns, err)
	}
	err = unix.Setns(fd, unix.CLONE_NEWNET)
	if err != nil {
		_ = unix.Close(fd)
	}
	return fd, err
}

// socket returns a blocking socket that use has bound or connected.
func socket(kind int, at netip.AddrPort, use func(int, unix.Sockaddr) error) (int, error) {
	family, addr := unix.AF_INET6, unix.Sockaddr(&unix.SockaddrInet6{Port: int(at.Port()), Addr: at.Addr().As16()})
	if at.Addr().Is4() {
		family, addr = unix.AF_INET, &unix.SockaddrInet4{Port: int(at.Port()), Addr: at.Addr().As4()}
	}
	fd, err := unix.Socket(family, kind|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	err = errors.Join(unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Sec: patience}), use(fd, addr))
	if err != nil {
		_ = unix.Close(fd)
	}
	return fd, err
}

func listen(fd int, at unix.Sockaddr) error {
	return errors.Join(unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1),
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1), unix.Bind(fd, at), unix.Listen(fd, burst))
}

func connect(fd int, to unix.Sockaddr) error {
	_, err := retry(func() (int, error) { return 0, unix.Connect(fd, to) })
	if errors.Is(err, unix.EISCONN) { // after a signal
		return nil
	}
	return err
}

// retry repeats a call that a signal of Go's runtime has interrupted.
func retry(call func() (int, error)) (int, error) {
	for {
		n, err := call()
		if !errors.Is(err, unix.EINTR) {
			return n, err
		}
	}
}

func (e *ends) accept() (int, error) {
	return retry(func() (int, error) {
		fd, _, err := unix.Accept4(e.listener, unix.SOCK_CLOEXEC)
		return fd, err
	})
}

// read waits for size bytes.
func (e *ends) read(fd, size int) error {
	for size > 0 {
		n, err := retry(func() (int, error) { return unix.Read(fd, e.buffer[:size]) })
		if err != nil || n == 0 {
			return fmt.Errorf("%d bytes have not arrived: %w", size, errors.Join(err, unix.ENODATA))
		}
		size -= n
	}
	return nil
}

// pass writes size bytes to one socket, and reads them from another.
func (e *ends) pass(from, to, size int) error {
	n, err := retry(func() (int, error) { return unix.Write(from, e.buffer[:size]) })
	if err != nil {
		return err
	}
	return e.read(to, n)
}

func (e *ends) roundTrip(client, server int) error {
	if err := e.pass(client, server, 1); err != nil {
		return err
	}
	return e.pass(server, client, 1)
}

func (e *ends) tcpRoundTrip() error { return e.roundTrip(e.tcpClient, e.tcpServer) }

func (e *ends) bulk() error { return e.pass(e.tcpServer, e.tcpClient, bulkSize) }

func (e *ends) udpRoundTrip() error {
	data := e.buffer[:datagramSize]
	if _, err := unix.Write(e.udpClient, data); err != nil {
		return err
	}
	var client unix.Sockaddr
	_, err := retry(func() (n int, err error) {
		n, client, err = unix.Recvfrom(e.udpServer, data, 0)
		return n, err
	})
	if err != nil {
		return err
	}
	if err := unix.Sendto(e.udpServer, data, 0, client); err != nil {
		return err
	}
	return e.read(e.udpClient, datagramSize)
}

func (e *ends) datagrams() error {
	for range burst {
		if _, err := unix.Write(e.udpClient, e.buffer[:datagramSize]); err != nil {
			return err
		}
	}
	return e.read(e.udpServer, burst*datagramSize)
}

// connection opens one, makes a round trip, and closes it. The server closes first.
func (e *ends) connection() error {
	client, err := socket(unix.SOCK_STREAM, e.To, connect)
	if err != nil {
		return err
	}
	defer unix.Close(client)
	server, err := e.accept()
	if err != nil {
		return err
	}
	err = errors.Join(e.roundTrip(client, server), unix.Close(server))
	if err == nil {
		_, err = retry(func() (int, error) { return unix.Read(client, e.buffer[:1]) })
	}
	return err
}
