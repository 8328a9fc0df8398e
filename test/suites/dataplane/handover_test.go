package dataplane

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/long"
)

var handoverAll = flag.Bool("handover.all", long.Run(), "move addresses in all setups, and with faults")

func TestConnectionsSurviveMoves(t *testing.T) {
	setups := []string{"ebpf bridge ebpf encrypted", "bridge ebpf bridge IPv6 cloud"}
	if *handoverAll {
		setups = append(setups, "ebpf bridge ebpf", "ebpf ebpf ebpf IPv6 direct", "ebpf ebpf ebpf encrypted", "ebpf ebpf bridge cloud",
			"bridge bridge bridge", "bridge bridge ebpf IPv6")
	}
	for _, setup := range setups {
		t.Run(setup, func(t *testing.T) {
			l := newMovingLab(t, setup)
			a, b, c := l.nodes[0], l.nodes[1], l.nodes[2]
			if !strings.Contains(setup, "bridge") {
				l.withTakenPorts(b)
			}
			var busy []*stream
			for range l.tasks {
				busy = append(busy, l.stream(l.client, "tcp", l.at(published)))
			}
			l.toTasks("tcp")
			var flows []carried // a datagram can be lost while its entry is replaced, so they rest until the drain has ended
			for i, to := range []*node{b, a, b, c} {
				for to == c && len(flows) < len(l.tasks) {
					flows = append(flows, l.connect("udp", "", l.at(published)))
				}
				l.open = append(l.open, l.connect("tcp", "", l.at(ownPort)))
				l.move(to)
				l.allWork(fmt.Sprint("after move ", i+1))
			}
			for _, s := range busy {
				if s.end(); s.err != nil {
					t.Errorf("a busy connection: %v", s.err)
				}
			}
			if l.cloud && !*handoverAll {
				return // its drain takes long
			}
			l.closeOn(a.ns)
			l.drained(a)
			if !l.do(b, "", nil) {
				t.Error("the drain of the second node has ended, although it has connections")
			}
			l.open = append(l.open, flows...)
			l.allWork("after the drain")
			l.closeOn(l.tasks[0].ns)
			l.sh("ip", "-n", a.ns, "link", "set", "eth0", "down")
			l.allWork("without the first holder")
		})
	}
}

func TestMovesWithFaults(t *testing.T) {
	if !*handoverAll {
		t.Skip("needs -handover.all")
	}
	for _, setup := range []string{"ebpf ebpf ebpf", "bridge bridge bridge"} {
		t.Run(setup, func(t *testing.T) {
			l := newMovingLab(t, setup)
			a, b, c := l.nodes[0], l.nodes[1], l.nodes[2]
			l.toTasks("tcp")
			l.open = append(l.open, l.connect("tcp", "", l.at(ownPort)), l.connect("udp", "", l.at(ownPort)))
			l.do(b, "prepare", a)
			l.do(b, "release", nil)
			l.allWork("after an aborted move")

			l.toTasks("tcp")
			c.kill()
			l.move(b)
			l.allWork("while the daemon of a task's node is down")
			l.route(a)
			l.allWork("through the old holder")
			l.route(b)
			a.kill()
			b.kill()
			l.allWork("without daemons")
			for _, n := range l.nodes {
				l.start(n)
			}
			l.settle()
			l.tell(b)
			l.allWork("after a restart")
			l.sh("ip", "netns", "exec", b.ns, "nft", "delete table ip meshd_carry")
			eventually.True(t, "the relay is repaired", func() bool {
				return strings.Contains(l.sh("ip", "netns", "exec", b.ns, "nft", "list tables"), "meshd_carry")
			})
			l.allWork("after a repair")
			l.closeOn(a.ns, l.tasks[0].ns)
			l.drained(a)
			if rules := l.sh("ip", "netns", "exec", b.ns, "nft", "list tables"); strings.Contains(rules, "meshd_carry") {
				t.Errorf("the holder still has %s", rules)
			}
			l.allWork("after the drain")

			l.sh("ip", "-n", b.ns, "link", "set", "eth0", "down")
			l.out[l.tasks[1]] = true
			l.settle()
			o := l.overlayOf(c)
			o.Peers[1].Silent = true
			l.ask(c, request{Overlay: &o})
			l.do(a, "take", nil)
			l.route(a)
			for i, lost := range l.open {
				_ = lost.SetDeadline(deadline())
				if err := lost.mirrors("tcp", []byte("hello")); err != nil && !errors.Is(err, unix.ECONNRESET) {
					t.Errorf("connection %d after a power cut: %v, want a reset", i, err)
				}
			}
		})
	}
}

func TestIdleConnectionsSurviveASlowHolder(t *testing.T) {
	l := newMovingLab(t, "bridge bridge ebpf")
	for range 30 {
		l.toTasks("tcp")
	}
	l.do(l.nodes[1], "stall", nil)
	l.move(l.nodes[1])
	l.drained(l.nodes[0])
	l.allWork("after the drain")
}

// The client has few ports, so its new connections meet the entries of earlier ones on all nodes.
func TestMovesUnderLoad(t *testing.T) {
	if !*handoverAll {
		t.Skip("needs -handover.all")
	}
	for _, setup := range []string{"ebpf ebpf ebpf", "bridge bridge ebpf"} {
		t.Run(setup, func(t *testing.T) {
			l := newMovingLab(t, setup)
			for i := range uint16(500) { // within the client's share of the tables
				l.open = append(l.open, l.connect("tcp", netip.AddrPortFrom(netip.MustParseAddr(clientAddr), 20000+i).String(), l.at(published)))
			}
			l.sh("ip", "netns", "exec", l.client, "sysctl", "-q", "net.ipv4.tcp_max_tw_buckets=0", "net.ipv4.ip_local_port_range=40000 41000")
			ctx, stop := context.WithCancel(t.Context())
			var clients sync.WaitGroup
			var calls atomic.Int64
			defer clients.Wait()
			defer stop()
			for _, c := range []struct {
				port uint16
				size int
			}{{published, 100}, {published, 100}, {published, 1 << 20}, {ownPort, 100}} {
				clients.Go(func() {
					for ; ctx.Err() == nil; calls.Add(1) {
						if _, err := call(l.client, "tcp", l.at(c.port), c.size); err != nil {
							t.Error(err)
						}
					}
				})
			}
			for _, i := range []int{1, 2, 0, 1, 0, 2} {
				enough := calls.Load() + 500
				eventually.True(t, "more calls", func() bool { return calls.Load() > enough })
				t.Logf("move to node %d after %d calls", i, calls.Load())
				l.move(l.nodes[i])
			}
			l.drained(l.nodes[0])
			l.drained(l.nodes[1])
			stop()
			for _, c := range l.open {
				l.check(c.echo("tcp", 100))
			}
			t.Log(calls.Load(), "calls")
		})
	}
}
