package dataplane

import (
	"net"
	"testing"

	"github.com/meshd/meshd/overlay"
)

// leaveThrough tells some nodes the gateway of all tasks.
func (l *movingLab) leaveThrough(gateway *node, nodes ...*node) {
	for _, n := range nodes {
		s := l.overlayOf(n)
		for _, c := range l.tasks {
			if c.node == n {
				s.Exits.Local = append(s.Exits.Local, overlay.Exit{TaskID: c.ns, Addr: c.mesh, Node: gateway.addr, Source: l.addr})
			} else {
				s.Exits.Remote = append(s.Exits.Remote, overlay.Exit{TaskID: c.ns, Addr: c.mesh, Node: c.node.addr, Source: l.addr})
			}
		}
		l.ask(n, request{Overlay: &s})
	}
}

// fromTasks opens a connection from each task to the outside.
func (l *movingLab) fromTasks() {
	for _, c := range l.tasks {
		s, err := dial(c.ns, "tcp", "", server(outside[0]))
		l.check(err)
		l.t.Cleanup(func() { s.Close() })
		far, _ := l.accepted.Load(greeting(s.server, net.TCPAddrFromAddrPort(s.seen)))
		l.open = append(l.open, carried{s, "tcp", far.(net.Conn)})
	}
}

func TestOutgoingConnectionsSurviveMoves(t *testing.T) {
	l := newMovingLab(t, "bridge ebpf bridge")
	a, b, c := l.nodes[0], l.nodes[1], l.nodes[2]
	l.serveTask(&task{ns: l.client})
	l.leaveThrough(a, l.nodes...)
	l.allowOnlyServers(l.tasks[2], l.tasks[2].mesh) // so that its node resets unknown connections
	l.fromTasks()
	l.do(b, "prepare", a)
	l.do(b, "release", nil)
	l.allWork("after an aborted move")

	l.leaveThrough(c, a) // as for connections that no round has seen before the switch
	l.do(c, "prepare", a)
	l.do(c, "take", nil)
	l.route(c)
	l.leaveThrough(c, b, c)
	early := l.open[2] // its task sends before the new holder has the connection
	l.check(early.SetDeadline(deadline()))
	_, err := early.Write([]byte("?"))
	l.check(err)
	l.do(a, "release", c)
	l.tell(c)
	l.check(early.SetDeadline(deadline()))
	_, err = early.Read(make([]byte, 1))
	l.check(err)
	l.allWork("after the move")
	if *handoverAll {
		l.drained(a)
		l.allWork("after the drain")
	}
}
