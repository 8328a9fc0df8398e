package netns

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"
)

// Dial connects to a TCP port from inside the network namespace of a process.
func Dial(ctx context.Context, pid int, port uint16) (conn *net.TCPConn, err error) {
	err = inNetworkOf(fmt.Sprintf("/proc/%d", pid), func() (err error) {
		conn, err = dialOwn(ctx, port)
		return err
	})
	return conn, err
}

// dialOwn connects to the first address of the thread's network namespace that accepts. If one has refused, that is the error.
func dialOwn(ctx context.Context, port uint16) (*net.TCPConn, error) {
	addrs, err := ownAddrs()
	if err != nil {
		return nil, err
	}
	failure := errors.New("the container has no address")
	for _, a := range addrs {
		conn, err := new(net.Dialer).DialTCP(ctx, "tcp", netip.AddrPort{}, netip.AddrPortFrom(a, port))
		if err == nil {
			return conn, nil
		}
		if !errors.Is(failure, syscall.ECONNREFUSED) {
			failure = err
		}
	}
	return nil, failure
}

// ownAddrs returns the addresses of the thread's network namespace. Those of loopback are last, because servers such as PostgreSQL ask for
// no password there.
func ownAddrs() ([]netip.Addr, error) {
	all, err := net.InterfaceAddrs()
	var outer, loopback []netip.Addr
	for _, a := range all {
		switch p, _ := netip.ParsePrefix(a.String()); {
		case p.Addr().IsLoopback():
			loopback = append(loopback, p.Addr())
		case p.Addr().IsGlobalUnicast():
			outer = append(outer, p.Addr())
		}
	}
	return append(outer, loopback...), err
}
