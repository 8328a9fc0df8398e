package multicast

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"os"
	"sync"

	"github.com/mdlayher/socket"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"
)

// Command is the first argument with which a Client runs this program again. The program must then call Serve.
const Command = "multicast"

// listenerFD is the file descriptor with which the relay inherits its socket.
const listenerFD = 3

// response answers a state, or null, which changes nothing. Both are JSON.
type response struct {
	Drops map[string]uint64
	// Limited is the last sender that has exceeded Limit, or zero.
	Limited netip.Addr `json:",omitzero"`
	Error   string
}

// server connects a relay to the devices and to meshd. Its goroutines end with the process.
type server struct {
	*relay
	// done receives the reason to end the process.
	done chan error

	mu sync.Mutex
	// taps are by the index of their device.
	taps map[int]tap
}

// tap receives packets from a device.
type tap struct {
	protocol uint16
	filter   []bpf.Instruction
	buffer   int
	// pace is how many packets are read in a second. The kernel drops the rest of a flood, which counts for the reason overflow.
	pace     rate.Limit
	overflow string
	handle   func([]byte)
	conn     *socket.Conn
}

// Serve runs the relay until a Client kills it, or the tunnel device is removed.
func Serve([]string) error {
	if err := unix.Listen(listenerFD, unix.SOMAXCONN); err != nil { // again, so that SO_PEERCRED names this process
		return fmt.Errorf("only meshd can start the multicast relay: %w", err)
	}
	listener, err := net.FileListener(os.NewFile(listenerFD, "listener"))
	if err != nil {
		return err
	}
	_ = os.WriteFile("/proc/self/comm", []byte("mesh-multicast"), 0) // instead of "exe"
	s := &server{relay: newRelay(newSockets()), done: make(chan error), taps: map[int]tap{}}
	go func() { s.done <- s.accept(listener) }()
	return <-s.done
}

func (s *server) accept(listener net.Listener) error {
	for first := true; ; first = false {
		conn, err := listener.Accept()
		if err != nil {
			return err
		}
		go s.answer(conn, first)
	}
}

// answer serves a connection. The first one is that of the process which has started the relay.
func (s *server) answer(conn net.Conn, first bool) {
	defer conn.Close()
	for in, out := json.NewDecoder(conn), json.NewEncoder(conn); ; {
		var next *state
		if in.Decode(&next) != nil || out.Encode(s.respond(next)) != nil {
			break
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, there := s.taps[s.table.Load().Cluster.Tunnel]; first && !there { // nothing else would end this process
		s.done <- nil
	}
}

func (s *server) respond(next *state) (r response) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.taps {
		if stats, err := t.conn.GetsockoptTpacketStats(unix.SOL_PACKET, unix.PACKET_STATISTICS); err == nil { // since the last call
			s.drop(t.overflow, int(stats.Drops))
		}
	}
	if next != nil {
		if err := s.setTaps(s.wantTaps(s.set(*next))); err != nil {
			r.Error = err.Error()
		}
	}
	r.Drops, r.Limited = s.drops(), s.lastLimited()
	return r
}

// wantTaps returns the taps for a table. Each container has its own, so that its flood displaces no packets of others.
func (s *server) wantTaps(t *table) map[int]tap {
	want := map[int]tap{}
	if t.Cluster.Tunnel != 0 { // zero would mean all devices
		want[t.Cluster.Tunnel] = tap{protocol: etherType, buffer: nodesBuffer, pace: rate.Inf, overflow: dropLost, handle: s.fromTunnel}
	}
	for _, ifindex := range t.Cluster.WireGuard {
		want[ifindex] = tap{
			protocol: unix.ETH_P_ALL, filter: insideFilter(t.Cluster.Inside), buffer: nodesBuffer, pace: rate.Inf, overflow: dropLost, handle: s.fromWireGuard,
		}
	}
	for ifindex, c := range t.locals {
		want[ifindex] = tap{
			protocol: unix.ETH_P_ALL, filter: groupFilter(c.Addrs), buffer: containerBuffer, pace: Limit, overflow: dropLimit,
			handle: func(b []byte) { s.fromContainer(ifindex, b) },
		}
	}
	return want
}

// setTaps opens and closes taps. s.mu is held.
func (s *server) setTaps(want map[int]tap) error {
	for ifindex, t := range s.taps {
		if _, wanted := want[ifindex]; !wanted {
			delete(s.taps, ifindex)
			go t.conn.Close() // the kernel takes milliseconds for it
		}
	}
	var errs []error
	for ifindex, t := range want {
		if _, open := s.taps[ifindex]; open {
			continue
		}
		var err error
		if t.conn, err = listen(ifindex, t.protocol, t.filter, t.buffer); err == nil {
			s.taps[ifindex] = t
			go s.read(t)
		} else if !errors.Is(err, unix.ENODEV) { // the device has just been removed
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// read handles the packets of a tap until it is closed.
func (s *server) read(t tap) {
	b := make([]byte, math.MaxUint16)
	for pace := rate.NewLimiter(t.pace, Limit); pace.Wait(context.Background()) == nil; {
		switch n, err := t.conn.Read(b); {
		case err == nil:
			t.handle(b[:n])
		case !errors.Is(err, unix.ENETDOWN):
			return
		case t.protocol == etherType: // a running meshd restores the tunnel, and starts another relay
			s.done <- nil
		}
	}
}
