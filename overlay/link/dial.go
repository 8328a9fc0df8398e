package link

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime"

	"github.com/vishvananda/netns"
)

// Dial connects to an address in the network namespace ns.
func Dial(ctx context.Context, ns *os.File, dialer net.Dialer, network string, to netip.AddrPort) (conn net.Conn, err error) {
	err = InContainer(ns, func() (err error) {
		conn, err = dialer.DialContext(ctx, network, to.String())
		return err
	})
	return conn, err
}

// RouteLoopback lets packets with loopback addresses pass the devices of a network namespace.
func RouteLoopback(ns *os.File) error {
	return InContainer(ns, func() error { return PutSysctl("net/ipv4/conf/all/route_localnet", "1") })
}

// InContainer calls do on a thread in a network namespace.
func InContainer(ns *os.File, do func() error) (err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread()
		var own netns.NsHandle
		if own, err = netns.Get(); err != nil {
			return
		}
		defer own.Close()
		if err = netns.Set(netns.NsHandle(ns.Fd())); err != nil {
			err = fmt.Errorf("enter network namespace: %w", err)
			return
		}
		err = do()
		if netns.Set(own) == nil { // otherwise the thread ends with this goroutine
			runtime.UnlockOSThread()
		}
	}()
	<-done
	return err
}
