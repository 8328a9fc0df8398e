package dataplane

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	machines "github.com/meshd/meshd/cmd/meshctl/lab" // the name lab is used by a type
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/packets"
)

// place says where a namespace is.
type place struct {
	lab   *lab
	guest *guest // nil on this machine
}

var (
	// namespaces counts the namespaces of all labs, for unique names.
	namespaces atomic.Int64
	// places has the place of each namespace, by its name.
	places sync.Map
)

func placeOf(ns string) place {
	found, _ := places.Load(ns)
	p, _ := found.(place)
	return p
}

func guestOf(ns string) *guest { return placeOf(ns).guest }

func newName(kind string) string {
	return fmt.Sprintf("dp%d-%s%d", os.Getpid(), kind, namespaces.Add(1))
}

// namespace creates a namespace on this machine.
func (l *lab) namespace(kind string) string {
	l.t.Helper()
	return l.namespaceOn(nil, kind)
}

// namespaceOn creates a namespace in a guest, or on this machine if g is nil. The test fails if it receives a wrong checksum.
func (l *lab) namespaceOn(g *guest, kind string) string {
	l.t.Helper()
	ns := newName(kind)
	places.Store(ns, place{l, g})
	l.sh("ip", "netns", "add", ns)
	l.owner.Cleanup(func() {
		counters, _ := run(packets.CountersCommand(ns))
		if errors := packets.ChecksumErrors(counters); len(errors) > 0 {
			l.owner.Errorf("%s received wrong checksums: %s", ns, strings.Join(errors, ", "))
		}
		_, _ = run([]string{"ip", "netns", "del", ns})
		places.Delete(ns)
	})
	l.sh("ip", "-n", ns, "link", "set", "lo", "up")
	return ns
}

// run runs a command on the machine that has the namespace among its arguments.
func run(command []string) (string, error) {
	for _, word := range command {
		if g := guestOf(word); g != nil {
			return g.Output(command...)
		}
	}
	out, err := exec.Command(command[0], command[1:]...).CombinedOutput()
	return string(out), err
}

// in runs f on a thread in a namespace of this machine. Sockets that f opens stay in it.
func in(ns string, f func() error) error { return machines.InNetns(ns, f) }

// await waits until a change has taken effect. Until then, SYNs may be lost.
func (l *lab) await(what string, ok func() bool) {
	l.t.Helper()
	l.faults.Add(1)
	defer l.faults.Add(-1)
	eventually.True(l.t, what, ok)
}

// connect opens a connection from a namespace. If a SYN is lost, the test fails although TCP has repeated it.
func connect(ns string, d packets.Dialer) (c net.Conn, err error) {
	p, lost := placeOf(ns), false
	d.Timeout = patience
	if p.guest != nil {
		remote, err := p.guest.Dial(ns, d)
		if err != nil {
			return nil, err
		}
		c, lost = remote, remote.LostSYN
	} else {
		err = in(ns, func() (err error) {
			began := time.Now()
			c, err = d.Dial()
			lost = packets.LostSYN(c, began)
			return err
		})
	}
	if lost && p.lab.faults.Load() == 0 {
		p.lab.owner.Errorf("the first SYN from %s (%s) to %s was lost", c.LocalAddr(), ns, d.To)
	}
	return c, err
}
