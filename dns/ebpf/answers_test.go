package ebpf

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/test/support/need"
)

const (
	// passedOn is what the stub for the load balancer returns.
	passedOn = 100
	// redirected is TC_ACT_REDIRECT.
	redirected = 7
)

func addrs() (server, client netip.Addr) {
	return netip.AddrFrom4([4]byte{10, 255, 0, 1}), netip.AddrFrom4([4]byte{10, 255, 0, 9})
}

// newAnswers loads the program with a stub for the load balancer.
func newAnswers(t *testing.T) *Answers {
	t.Helper()
	need.Root(t)
	dir := t.TempDir()
	check(t, unix.Mount("bpf", dir, "bpf", 0, ""))
	t.Cleanup(func() { check(t, unix.Unmount(dir, 0)) })
	hooks, err := ebpf.NewMap(&ebpf.MapSpec{Name: "mesh_stages", Type: ebpf.ProgramArray, KeySize: 4, ValueSize: 4, MaxEntries: 64})
	check(t, err)
	t.Cleanup(func() { hooks.Close() })
	next, err := ebpf.NewProgram(&ebpf.ProgramSpec{
		Name: "next", Type: ebpf.SchedCLS, License: "GPL", Instructions: asm.Instructions{asm.Mov.Imm(asm.R0, passedOn), asm.Return()},
	})
	check(t, err)
	defer next.Close()
	path := filepath.Join(dir, "mesh_stages")
	check(t, hooks.Put(uint32(0), next))
	check(t, hooks.Pin(path))
	a, err := New(path)
	check(t, err)
	t.Cleanup(func() { a.Close() })
	return a
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// packet returns an Ethernet frame with a UDP datagram, without checksums.
func packet(from, to netip.Addr, fromPort, toPort uint16, message []byte) []byte {
	p := []byte{2, 0, 0, 0, 0, 1, 2, 0, 0, 0, 0, 2, 8, 0, 0x45, 0}
	p = binary.BigEndian.AppendUint16(p, uint16(28+len(message)))
	p = append(p, 0, 0, 0x40, 0, 64, 17, 0, 0)
	p = append(append(p, from.AsSlice()...), to.AsSlice()...)
	p = binary.BigEndian.AppendUint16(p, fromPort)
	p = binary.BigEndian.AppendUint16(p, toPort)
	p = binary.BigEndian.AppendUint16(p, uint16(8+len(message)))
	return append(append(p, 0, 0), message...)
}

// run runs the program on a packet, and returns its verdict and output.
func (a *Answers) run(t *testing.T, in []byte) (verdict uint32, out []byte) {
	t.Helper()
	out = make([]byte, len(in)+512)
	opts := ebpf.RunOptions{Data: in, DataOut: out}
	verdict, err := a.objects.AnswerQuery.Run(&opts)
	check(t, err)
	return verdict, opts.DataOut
}

func message(id byte, rest string) []byte { return append([]byte{id, id}, rest...) }

const (
	asked    = "a question"
	answered = "\x85\x80question and answer"
)

// sum returns the checksum of b (RFC 1071). It is zero if b contains a correct one.
func sum(b []byte) uint16 {
	var s uint32
	for i := 0; i+1 < len(b); i += 2 {
		s += uint32(binary.BigEndian.Uint16(b[i:]))
	}
	for s>>16 != 0 {
		s = s&0xffff + s>>16
	}
	return ^uint16(s)
}

func TestSameQueryIsAnswered(t *testing.T) {
	a := newAnswers(t)
	server, client := addrs()
	check(t, a.Put(server, client, message(1, asked), message(1, answered)))
	q := packet(client, server, 4000, 53, message(7, asked))
	q[40], q[41] = 0x12, 0x34 // a UDP checksum, which the answer must not keep
	verdict, got := a.run(t, q)
	if verdict != redirected {
		t.Fatalf("verdict %d", verdict)
	}
	if sum(got[14:34]) != 0 {
		t.Errorf("checksum of the IP header: %x", got[14:34])
	}
	want := packet(server, client, 53, 4000, message(7, answered))
	copy(want, q[6:12])
	copy(want[6:], q[:6])
	copy(want[24:], got[24:26]) // the checksum
	if !bytes.Equal(got, want) {
		t.Errorf("got  %x\nwant %x", got, want)
	}
	if n, err := a.Answered(); err != nil || n[0] != 1 {
		t.Errorf("%v answers, %v", n, err)
	}
}

func TestOtherPacketsArePassedOn(t *testing.T) {
	a := newAnswers(t)
	server, client := addrs()
	check(t, a.Put(server, client, message(1, asked), message(1, answered)))
	change := func(at int, to ...byte) []byte {
		p := packet(client, server, 4000, 53, message(7, asked))
		copy(p[at:], to)
		return p
	}
	for name, p := range map[string][]byte{
		"another client":        packet(server.Next(), server, 4000, 53, message(7, asked)),
		"another server":        packet(client, client, 4000, 53, message(7, asked)),
		"another port":          packet(client, server, 4000, 54, message(7, asked)),
		"another question":      packet(client, server, 4000, 53, message(7, "A question")),
		"a longer message":      packet(client, server, 4000, 53, message(7, asked+"\x00")),
		"a shorter message":     packet(client, server, 4000, 53, message(7, asked[:9])),
		"an ID only":            packet(client, server, 4000, 53, message(7, "")),
		"half an ID":            packet(client, server, 4000, 53, []byte{7}),
		"a message of any size": packet(client, server, 4000, 53, make([]byte, 1200)),
		"the first fragment":    change(20, 0x20),
		"a later fragment":      change(20, 0, 1),
		"IP options":            change(14, 0x46),
		"TCP":                   change(23, 6),
		"a wrong UDP length":    change(38, 0, 9),
		"padding":               append(change(0), 0, 0),
	} {
		if verdict, got := a.run(t, p); verdict != passedOn || !bytes.Equal(got, p) {
			t.Errorf("%s: verdict %d, packet %x, was %x", name, verdict, got, p)
		}
	}
}

// gives reports whether the program answers a query.
func (a *Answers) gives(t *testing.T, client netip.Addr, question string) bool {
	t.Helper()
	server, _ := addrs()
	verdict, _ := a.run(t, packet(client, server, 4000, 53, message(7, question)))
	return verdict == redirected
}

func TestClear(t *testing.T) {
	a := newAnswers(t)
	now := time.Now()
	a.now = func() time.Time { return now }
	server, client := addrs()
	check(t, a.Put(server, client, message(1, asked), message(1, answered)))
	a.Clear()
	if a.gives(t, client, asked) {
		t.Error("answer given after Clear")
	}
	check(t, a.Put(server, client, message(1, asked), message(1, "another answer")))
	if !a.gives(t, client, asked) {
		t.Error("no answer given after it was stored again")
	}
	if n := a.entries(t); n != 2 {
		t.Errorf("%d entries in the map: an invalid one was removed while it may be in use", n)
	}
	now = now.Add(removeAfter)
	check(t, a.Put(server, client, message(1, "another question"), message(1, answered)))
	if n := a.entries(t); n != 2 {
		t.Errorf("%d entries in the map: the invalid one remains", n)
	}
}

func (a *Answers) entries(t *testing.T) int {
	t.Helper()
	var q query
	var v answer
	n := 0
	it := a.objects.Answers.Iterate()
	for it.Next(&q, &v) {
		n++
	}
	check(t, it.Err())
	return n
}

// A client with many queries leaves room for others. Its new queries are cached again after renewAfter.
func TestClientsHaveShares(t *testing.T) {
	a := newAnswers(t)
	now := time.Now()
	a.now = func() time.Time { return now }
	server, busy := addrs()
	ask := func(i int) string { return fmt.Sprint("a question ", i) }
	for i := range 2 * clientAnswers {
		check(t, a.Put(server, busy, message(1, ask(i)), message(1, answered)))
	}
	if !a.gives(t, busy, ask(clientAnswers-1)) || a.gives(t, busy, ask(clientAnswers)) {
		t.Error("the client's share is not used, or exceeded")
	}
	check(t, a.Put(server, busy.Next(), message(1, asked), message(1, answered)))
	if !a.gives(t, busy.Next(), asked) {
		t.Error("no room for another client")
	}
	now = now.Add(renewAfter)
	check(t, a.Put(server, busy, message(1, ask(clientAnswers)), message(1, answered)))
	if !a.gives(t, busy, ask(clientAnswers)) {
		t.Error("no room for new questions")
	}
}

func TestLongAndShortMessagesAreIgnored(t *testing.T) {
	a := newAnswers(t)
	server, client := addrs()
	long := strings.Repeat("x", 600)
	for _, m := range [][2]string{{long, answered}, {asked, long}, {"short", answered}, {asked, "short"}} {
		check(t, a.Put(server, client, message(1, m[0]), message(1, m[1])))
	}
	check(t, a.Put(netip.IPv6Loopback(), netip.IPv6Loopback(), message(1, asked), message(1, answered)))
	if n := a.entries(t); n != 0 {
		t.Errorf("%d entries", n)
	}
}
