package dataplane

import (
	"net"
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/overlay/overlaytest"
)

const wireGuardPort = 51820

// With encrypted pairs or an encrypted mesh network, data of connections to published ports is encrypted between the nodes.
func TestEncryptedIngressShowsNothing(t *testing.T) {
	t.Parallel()
	for name, env := range map[string][]string{"pairs": nil, "network, clsact": {"DATAPLANE_TEST_NOTCX=1"}} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t, env...)
			defer l.blame()
			l.dual, l.limited, l.pairs, l.encrypted = true, true, name == "pairs", name != "pairs"
			entry, far := l.nodes[0], l.task(l.nodes[1])
			l.live(far) // so that its interface gets the right MTU
			l.settle()
			l.serve(far.ns, taskPort)
			wire := l.tap(far.node, [2]string{clientAddr, far.mesh.String()}, [2]string{clientSix, far.six.String()})
			for _, c := range []struct {
				network, client string
				to              netip.Addr
			}{{"tcp4", clientAddr, entry.addr}, {"udp4", clientAddr, entry.addr}, {"tcp6", clientSix, entry.six}, {"udp6", clientSix, entry.six}} {
				l.says(c.network, c.to, c.client, 1)
				l.says(c.network, c.to, c.client, 100) // in fragments, or segments
			}
			if err := wire.OnlySealed(); err != nil {
				t.Error(err)
			}
			// Check that the capture detects unencrypted data.
			l.encrypted, l.pairs = false, false
			l.settle()
			l.await("the capture detects unencrypted data", func() bool {
				l.says("tcp4", entry.addr, clientAddr, 1)
				return wire.Clear() > 0
			})
		})
	}
}

// says sends the secret from the client outside to a published port, repeated in one message, until the task returns it. The task must see the client's address.
func (l *lab) says(network string, node netip.Addr, client string, times int) {
	l.t.Helper()
	wait := time.Duration(0)
	l.await("exchange of the secret by "+network, func() bool {
		s, err := dial(l.client, network, "", net.JoinHostPort(node.String(), strconv.Itoa(published)))
		if err != nil {
			return false
		}
		defer s.Close()
		if s.seen.Addr() != netip.MustParseAddr(client) {
			l.t.Fatalf("%s: the task sees %v, not the client's %s", network, s.seen, client)
		}
		wait += time.Second // a datagram may be lost until its sender learns the MTU
		l.check(s.SetDeadline(time.Now().Add(wait)))
		return s.mirrors(network, []byte(strings.Repeat(overlaytest.Secret, times))) == nil
	})
}

// tap captures all packets that a node sends and receives until the test ends.
func (l *lab) tap(n *node, inner ...[2]string) *overlaytest.Wire {
	l.t.Helper()
	var w *overlaytest.Wire
	l.check(in(n.ns, func() (err error) {
		w, err = overlaytest.Tap("eth0", wireGuardPort, inner...)
		return err
	}))
	l.t.Cleanup(w.Close)
	return w
}
