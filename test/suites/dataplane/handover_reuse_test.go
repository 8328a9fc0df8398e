package dataplane

import (
	"net"
	"slices"
	"testing"
	"time"

	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/long"
)

// The old holder has missed the end of a connection to a task and of one to itself, and their client uses the same ports through the new one.
func TestDrainEndsWhenPortsAreReused(t *testing.T) {
	setups := []string{"bridge ebpf ebpf"}
	if long.Run() {
		setups = append(setups, "ebpf bridge ebpf")
	}
	for _, setup := range setups {
		t.Run(setup, func(t *testing.T) {
			l := newMovingLab(t, setup)
			a, b := l.nodes[0], l.nodes[1]
			l.toTasks("tcp")
			earlier := l.open
			l.serveTask(&task{ns: a.ns})
			l.serveTask(&task{ns: b.ns})
			own := l.connect("tcp", "", l.at(taskPort))
			l.do(b, "prepare", a)
			l.do(b, "take", nil)
			l.route(b)
			l.open = []carried{l.connect("tcp", "", l.at(published))}
			last := slices.IndexFunc(earlier, func(c carried) bool { return c.server == l.open[0].server })
			l.vanish(earlier[last].Conn) // the next connection goes to another task
			earlier[last] = l.connect("tcp", earlier[last].LocalAddr().String(), l.at(published))
			l.open = append(l.open, earlier...)
			l.do(a, "release", b)
			l.tell(b)
			l.vanish(own.Conn)
			eventually.Within(time.Minute).Every(200*time.Millisecond).True(t, "the old holder's socket is reset", func() bool {
				if next, err := dial(l.client, "tcp", own.LocalAddr().String(), l.at(taskPort)); err == nil {
					_ = next.Conn.(*net.TCPConn).SetLinger(0)
					next.Close()
				}
				_, err := own.far.Write([]byte("!"))
				return err != nil
			})
			l.drained(a)
			l.allWork("after the drain")
		})
	}
}
