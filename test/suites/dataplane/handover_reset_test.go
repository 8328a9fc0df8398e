package dataplane

import (
	"errors"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/test/support/eventually"
)

// failOver gives a node the address without a handover.
func (l *movingLab) failOver(to *node) {
	l.do(l.holder, "release", nil)
	l.do(to, "take", nil)
	l.route(to)
	l.tell(to)
}

// wantResets waits for the resets of connections, and sends nothing.
func (l *movingLab) wantResets(when string, list ...carried) {
	l.t.Helper()
	began := time.Now()
	end := began.Add(3 * patience) // a node first lists its connections four times, which takes seconds on a busy machine
	for _, c := range list {
		l.check(c.SetDeadline(end))
		if _, err := c.Read(make([]byte, 1)); !errors.Is(err, unix.ECONNRESET) {
			l.t.Errorf("%s: the connection to %s: %v, want a reset", when, c.server, err)
		}
	}
	l.t.Logf("%s: %v", when, time.Since(began))
}

// relayed moves the address, and returns a connection that stays on the old holder.
func (l *movingLab) relayed(to *node) carried {
	c := l.connect("tcp", "", l.at(ownPort))
	l.move(to)
	l.check(c.works())
	return c
}

func TestLostConnectionsAreReset(t *testing.T) {
	setups := []string{"ebpf bridge ebpf"}
	if *handoverAll {
		setups = append(setups, "bridge ebpf bridge IPv6 cloud", "bridge bridge bridge", "ebpf ebpf ebpf cloud")
	}
	for _, setup := range setups {
		t.Run(setup, func(t *testing.T) {
			l := newMovingLab(t, setup)
			a, b, c := l.nodes[0], l.nodes[1], l.nodes[2]
			for _, to := range []*node{b, a} {
				l.toTasks("tcp")
				own := l.connect("tcp", "", l.at(ownPort))
				l.failOver(to)
				l.wantResets("after a failover", append(l.open, own)...)
				l.open = nil
			}

			own := l.relayed(b)
			l.do(a, "abort", nil)
			l.wantResets("at a shutdown", own)
			l.drained(a)

			own = l.relayed(c)
			l.failOver(a)
			l.wantResets("after a failover of the new holder", own)
			l.drained(b)

			own = l.relayed(b)
			l.sh("ip", "-n", a.ns, "link", "set", "eth0", "down")
			l.wantResets("after a power cut of the old holder", own)
		})
	}
}

func TestResetsIfTheNewHolderLearnsLast(t *testing.T) {
	l := newMovingLab(t, "bridge bridge bridge")
	a, b := l.nodes[0], l.nodes[1]
	l.toTasks("tcp")
	l.do(a, "release", nil)
	l.do(b, "take", nil)
	l.route(b)
	l.holder = b
	l.do(a, "", nil)
	time.Sleep(time.Second) // b refuses the list of lost connections meanwhile
	l.tell(b)
	l.wantResets("after a failover", l.open...)
}

func TestIdleConnectionsGoOn(t *testing.T) {
	l := newMovingLab(t, "bridge bridge bridge")
	a, b, c := l.nodes[0], l.nodes[1], l.nodes[2]
	l.out[l.tasks[0]], l.out[l.tasks[1]] = true, true
	l.settle()
	outage := func() { // of a, as the task's node sees it
		o := l.overlayOf(c)
		o.Peers[0].Silent = true
		l.ask(c, request{Overlay: &o})
		l.settle()
	}

	l.toTasks("tcp")
	outage()
	l.allWork("after a false alarm")

	outage()
	own := l.relayed(b)
	l.do(c, "prepare", b)
	l.do(c, "take", nil)
	l.route(c)
	l.holder = c
	l.do(b, "release", c)
	time.Sleep(2 * time.Second) // the first holder hears of the second move late
	l.tell(c)
	l.check(own.works())
	l.allWork("after two moves")

	l.failOver(a)
	idle := l.connect("tcp", "", l.at(published))
	outage()
	l.check(in(a.ns, func() error { return netlink.ConntrackTableFlush(netlink.ConntrackTable) })) // a reboot
	l.do(b, "take", nil)
	l.route(b)
	l.check(idle.SetDeadline(deadline()))
	l.check(idle.mirrors("tcp", []byte("after a reboot")))
}

func TestOutgoingConnectionsAfterFailovers(t *testing.T) {
	setups := []string{"ebpf bridge ebpf"}
	if *handoverAll {
		setups = append(setups, "bridge ebpf bridge")
	}
	for _, setup := range setups {
		t.Run(setup, func(t *testing.T) {
			l := newMovingLab(t, setup)
			a, b, c := l.nodes[0], l.nodes[1], l.nodes[2]
			l.serveTask(&task{ns: l.client})
			for _, c := range l.tasks { // a daemon finds a namespace by its process, and the failovers are quicker than real ones
				l.sh("ip", "netns", "exec", c.ns, "sysctl", "-q", "net.ipv4.tcp_invalid_ratelimit=0")
				process := exec.CommandContext(t.Context(), "sleep", "600")
				l.check(in(c.ns, process.Start))
				t.Cleanup(func() { _ = process.Wait() })
			}
			l.leaveThrough(a, l.nodes...)
			l.fromTasks()
			for _, to := range []*node{b, a, b} {
				l.failOver(to)
				l.leaveThrough(to, l.nodes...)
				for _, x := range l.open {
					for range 20 { // beyond the windows that the former gateway knows
						l.check(x.echo("tcp", 200_000))
					}
				}
			}

			l.failOver(c)
			for _, x := range l.open { // the new gateway resets a server that sends first
				_, err := x.far.Write([]byte("!"))
				l.check(err)
			}
			eventually.True(t, "the server has lost its connections", func() bool {
				return !strings.Contains(l.sh("ip", "netns", "exec", l.client, "ss", "-tn"), l.addr.String()+":")
			})
			l.leaveThrough(c, l.nodes...)
			l.wantResets("while the tasks wait for their server", l.open...)
		})
	}
}
