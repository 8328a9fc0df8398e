package ebpf

import (
	"errors"
	"net"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/ipvs"
)

// inContainer runs a function in a new network namespace, which the node knows as that of a container.
func (r *rig) inContainer(a ipvs.ClientAddr, do func() error) {
	r.t.Helper()
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked: the thread ends with this goroutine
		done <- func() error {
			if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
				return err
			}
			if err := loopbackUp(); err != nil {
				return err
			}
			cookie, err := netnsCookie()
			if err != nil {
				return err
			}
			if err := r.b.objects.Known.Put(cookie, clientKeyOf(a)); err != nil {
				return err
			}
			return do()
		}()
	}()
	if err := <-done; err != nil {
		r.t.Fatal(err)
	}
}

func loopbackUp() error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	lo, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	lo.SetUint16(unix.IFF_UP)
	return unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, lo)
}

// A container that sends to very many ports of a VIP does not change the source of replies to other containers.
func TestFloodKeepsTranslationsOfOtherSockets(t *testing.T) {
	r := newRig(t)
	state := vipState(backend("127.0.0.2"))
	quiet, busy := ipvs.ClientAddr{VNI: net1, Addr: ap("10.1.0.9:0").Addr()}, ipvs.ClientAddr{VNI: net1, Addr: ap("10.1.0.66:0").Addr()}
	state.Clients = []ipvs.Client{{Addrs: []ipvs.ClientAddr{quiet}}, {Addrs: []ipvs.ClientAddr{busy}}}
	r.set(state)
	var server, client net.PacketConn
	r.inContainer(quiet, func() (err error) {
		if server, err = net.ListenPacket("udp4", "127.0.0.2:5353"); err != nil {
			return err
		}
		t.Cleanup(func() { server.Close() })
		if client, err = net.ListenPacket("udp4", "127.0.0.1:0"); err != nil {
			return err
		}
		t.Cleanup(func() { client.Close() })
		_, err = client.WriteTo([]byte("question"), net.UDPAddrFromAddrPort(ap(vip+":5353")))
		return err
	})
	r.inContainer(busy, func() error {
		for range 2 { // sockets
			fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
			if err != nil {
				return err
			}
			defer unix.Close(fd)
			for port := 1; port < 1<<16; port += 2 {
				err := unix.Sendto(fd, []byte("x"), 0, &unix.SockaddrInet4{Port: port, Addr: ap(vip + ":0").Addr().As4()})
				if err != nil && !errors.Is(err, unix.ENETUNREACH) { // without room the VIP stays, to which this namespace has no route
					return err
				}
			}
		}
		return nil
	})
	buf := make([]byte, 64)
	deadline := time.Now().Add(30 * time.Second)
	server.SetReadDeadline(deadline)
	client.SetReadDeadline(deadline)
	_, from, err := server.ReadFrom(buf)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := server.WriteTo([]byte("answer"), from); err != nil {
		t.Fatal(err)
	}
	if _, from, err = client.ReadFrom(buf); err != nil || from.String() != vip+":5353" {
		t.Errorf("the answer comes from %v, want %s:5353; %v", from, vip, err)
	}
}
