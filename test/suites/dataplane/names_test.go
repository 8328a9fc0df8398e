package dataplane

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	mdns "github.com/miekg/dns"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/cmd/meshctl/lab/slowness"
	"github.com/meshd/meshd/dns"
	"github.com/meshd/meshd/test/support/eventually"
)

const gateway = "10.255.0.1"

// name sets the address of the name web on the first node.
func (l *lab) name(c *task, web string) {
	l.t.Helper()
	l.ask(c.node, request{Names: &dns.State{
		Listen:  []netip.AddrPort{netip.AddrPortFrom(netip.MustParseAddr(gateway), l.resolver)},
		Zones:   map[string]dns.Zone{"user": {Network: "user", Names: map[string]dns.Name{"web": {Addrs: []netip.Addr{netip.MustParseAddr(web)}}, "api": {}}}},
		Clients: map[netip.Addr]dns.Client{c.mesh: {Zones: []string{"user"}}},
	}})
}

// moment is the time limit for a query that may get no answer.
const moment = 300 * time.Millisecond

// lookUpName returns the addresses of a name for a container.
func lookUpName(c *task, name string, limit time.Duration) (out []string, err error) {
	var conn net.Conn
	if err := in(c.ns, func() (err error) { conn, err = net.Dial("udp", gateway+":53"); return err }); err != nil {
		return nil, err
	}
	defer conn.Close()
	client := mdns.Client{Timeout: slowness.Stretch(limit)}
	r, _, err := client.ExchangeWithConn(new(mdns.Msg).SetQuestion(name+".", mdns.TypeA), &mdns.Conn{Conn: conn})
	if err != nil {
		return nil, err
	}
	if r.Rcode != mdns.RcodeSuccess {
		return nil, fmt.Errorf("answer %s", mdns.RcodeToString[r.Rcode])
	}
	for _, rr := range r.Answer {
		if a, ok := rr.(*mdns.A); ok {
			out = append(out, a.A.String())
		}
	}
	return out, nil
}

// The kernel answers queries that are repeated, with the resolver's newest answer, and stops when the resolver ends.
func TestKernelAnswersRepeatedQueries(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, l *lab) {
		l.resolver = 7953
		c := l.task(l.nodes[0])
		l.settle()
		is := func(want string) {
			t.Helper()
			if got, err := lookUpName(c, "web", patience); err != nil || !slices.Equal(got, []string{want}) {
				t.Fatalf("web is %v, %v, want %s", got, err, want)
			}
		}
		repeat := func(want string) {
			t.Helper()
			for range 8 { // each of the resolver's sockets must have seen it twice
				is(want)
			}
		}
		l.name(c, "10.0.1.10")
		eventually.True(l.t, "the resolver answers", func() bool { _, err := lookUpName(c, "web", moment); return err == nil })
		for i := range byte(5) {
			web := netip.AddrFrom4([4]byte{10, 0, 1, 20 + i}).String()
			l.name(c, web)
			repeat(web)
		}
		l.name(c, "10.0.1.11")
		repeat("10.0.1.11")

		l.check(l.nodes[0].pause())
		is("10.0.1.11")
		l.answerHasChecksum(c)
		if got, err := lookUpName(c, "api", moment); err == nil {
			t.Errorf("without the resolver api, which nobody has asked for, is %v", got)
		}
		l.check(l.nodes[0].cmd.Process.Signal(syscall.SIGCONT))

		l.nodes[0].kill()
		eventually.True(l.t, "the kernel does not answer without a resolver", func() bool { _, err := lookUpName(c, "web", moment); return err != nil })
		l.check(os.RemoveAll(filepath.Join(l.nodes[0].dir, "names.json"))) // the new resolver would begin with those
		l.start(l.nodes[0])
		if got, err := lookUpName(c, "web", moment); err == nil {
			t.Errorf("before the new resolver knows any names, web is %v", got)
		}
		l.name(c, "10.0.1.12")
		eventually.True(l.t, "the new resolver answers", func() bool { _, err := lookUpName(c, "web", moment); return err == nil })
		repeat("10.0.1.12")
		l.check(l.nodes[0].pause())
		is("10.0.1.12")
		l.check(l.nodes[0].cmd.Process.Signal(syscall.SIGCONT))
	})
}

// answerHasChecksum checks the UDP checksum of an answer. Like that of the query, it is left to the network card: only
// the sum of the pseudo header is there. If the container forwards the answer, its kernel completes it.
func (l *lab) answerHasChecksum(c *task) {
	l.t.Helper()
	var all int
	l.check(in(c.ns, func() (err error) {
		all, err = unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, int(binary.NativeEndian.Uint16([]byte{8, 0}))) // IPv4
		return err
	}))
	defer unix.Close(all)
	l.check(unix.SetsockoptTimeval(all, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Sec: 5}))
	if _, err := lookUpName(c, "web", patience); err != nil {
		l.t.Fatal(err)
	}
	p := make([]byte, 2048)
	for {
		n, _, err := unix.Recvfrom(all, p, 0)
		l.check(err)
		if n > 28 && p[9] == unix.IPPROTO_UDP && binary.BigEndian.Uint16(p[20:]) == 53 {
			break
		}
	}
	sum := uint32(unix.IPPROTO_UDP) + uint32(binary.BigEndian.Uint16(p[24:])) // with the length
	for i := 12; i < 20; i += 2 {
		sum += uint32(binary.BigEndian.Uint16(p[i:]))
	}
	for sum>>16 != 0 {
		sum = sum&0xffff + sum>>16
	}
	if got := binary.BigEndian.Uint16(p[26:]); uint32(got) != sum {
		l.t.Errorf("checksum %04x, want %04x: % x", got, sum, p[:28])
	}
}
