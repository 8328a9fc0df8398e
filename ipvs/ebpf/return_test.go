package ebpf

import (
	"net/netip"
	"testing"

	"github.com/meshd/meshd/ipvs"
)

// giveBack is MESH_RETURN.
const giveBack = 3

// returnState publishes port 8080 with direct server return.
func returnState(node string, proto ipvs.Protocol, backends ...ipvs.Backend) ipvs.State {
	s := publishedState(node, proto, backends...)
	s.TunnelAddr = netip.MustParseAddr(node)
	s.Services[0].DirectReturn = true
	return s
}

// noteOf returns the note that the entry node attaches to a packet for the task's node.
func noteOf(r result) (note [4]byte) {
	all := r.node.As16()
	if r.node.Is4() {
		return note // the first word of ::ffff:0:0/96 is zero
	}
	copy(note[:], all[:])
	return note
}

func TestDirectReturn(t *testing.T) {
	both(t, func(t *testing.T, proto ipvs.Protocol, pkt func(src, dst string, flags uint8) frame) {
		a, b := newRig(t), newRig(t)
		a.set(returnState(nodeA, proto, backend(task)))
		b.set(returnState(nodeB, proto, backend(task)))
		in := a.underlay(pkt(client, nodeA+":8080", syn))
		delivered(t, "in at A", in, underlay, client, task)
		if noteOf(in) != [4]byte{0xd5, 0, 8080 >> 8, 8080 & 0xff} {
			t.Fatalf("the note says %x", noteOf(in))
		}
		over := pkt(client, task, syn)
		over.note = noteOf(in)
		is(t, "at B", b.tunnel(mesh, nodeA, over), tunnelled, client, task)
		first := b.container(mesh, pkt(task, client, syn|ack))
		is(t, "first answer at B", first, container, map[ipvs.Protocol]string{ipvs.TCP: task, ipvs.UDP: nodeA + ":8080"}[proto], client)
		if proto == ipvs.TCP && (first.verdict != toNode || first.node.String() != nodeA || first.vni != mesh) {
			t.Fatalf("the SYN|ACK must pass A: %v", first)
		}
		answer := b.container(mesh, pkt(task, client, ack))
		is(t, "answer at B", answer, container, nodeA+":8080", client)
		if answer.verdict != giveBack || answer.node.String() != nodeA || answer.vni != mesh {
			t.Fatalf("the answer is to return, by A if need be: %v", answer)
		}
		is(t, "by A", a.tunnel(mesh, nodeB, pkt(nodeA+":8080", client, syn|ack)), redirected, nodeA+":8080", client)
		is(t, "of no connection", a.tunnel(mesh, nodeB, pkt(nodeA+":8080", "198.51.100.9:1", ack)), tunnelled, nodeA+":8080", "198.51.100.9:1")

		// A has disabled direct return. B learns that from the next packet.
		is(t, "without a note", b.tunnel(mesh, nodeA, pkt(client, task, ack)), tunnelled, client, task)
		answer = b.container(mesh, pkt(task, client, ack))
		is(t, "answer by A", answer, container, task, client)
		if answer.verdict != toNode {
			t.Errorf("the answer is A's to restore: %v", answer)
		}
	})
}

// Replies that the task's node cannot translate as the client expects return through the entry node.
func TestDirectReturnThroughEntryNode(t *testing.T) {
	const second = "192.0.2.129"
	r := newRig(t)
	here := backend("10.255.0.3:80")
	here.Local = true
	s := returnState(nodeA, ipvs.TCP, backend(task))
	s.NodeAddrs = append(s.NodeAddrs, netip.MustParseAddr(second))
	more := s.Services[0]
	more.Port = 8081
	local := more
	local.Port, local.Backends = 8082, []ipvs.Backend{here}
	plain := more
	plain.Port, plain.DirectReturn = 8083, false
	s.Services = append(s.Services, more, local, plain)
	r.set(s)
	first := r.underlay(tcp(client, nodeA+":8080", syn))
	if noteOf(first) == [4]byte{} {
		t.Fatalf("no note at all: %v", first)
	}
	if translated := r.underlay(tcp(client, nodeA+":8081", syn)); translated.src.Port() == 40000 || noteOf(translated) != [4]byte{} {
		t.Errorf("with another source port: %v, note %x", translated, noteOf(translated))
	}
	for what, got := range map[string]result{
		"by another address of the node": r.underlay(tcp("198.51.100.7:40001", second+":8080", syn)),
		"of the node itself":             r.lo(tcp(nodeA+":40002", nodeA+":8080", syn)),
		"of a task":                      r.container(mesh, tcp("10.255.0.9:40003", nodeA+":8080", syn)),
		"to a task of this node":         r.underlay(tcp("198.51.100.7:40004", nodeA+":8082", syn)),
		"of another service":             r.underlay(tcp("198.51.100.7:40005", nodeA+":8083", syn)),
	} {
		if got.verdict != deliver || noteOf(got) != [4]byte{} {
			t.Errorf("%s: %v, note %x", what, got, noteOf(got))
		}
	}
}

// A retransmitted SYN is not a failure if the task's replies bypass this node.
func TestDirectReturnCausesNoSuspects(t *testing.T) {
	r := newRig(t)
	s := returnState(nodeA, ipvs.TCP, backend(task))
	s.Services[0].Ejection = ipvs.Ejection{After: 1, Within: 60e9, First: 1e9, Longest: 1e9}
	r.set(s)
	f := tcp(client, nodeA+":8080", syn)
	delivered(t, "first", r.underlay(f), underlay, client, task)
	r.pass(1)
	delivered(t, "again", r.underlay(f), underlay, client, task)
	stats, err := r.b.Stats()
	if err != nil {
		t.Fatal(err)
	}
	if n := stats.Services[0].Timeouts; n != 0 {
		t.Errorf("%d connections timed out", n)
	}
}

// Nodes up to e07b89ce translate the SYN|ACK themselves, and would return a FIN or reset past the entry node.
func TestDirectReturnOnlyIfTheEndIsSeen(t *testing.T) {
	for from, want := range map[string]bool{task: true, nodeA + ":8080": false} {
		r := newRig(t)
		r.set(returnState(nodeA, ipvs.TCP, backend(task)))
		r.underlay(tcp(client, nodeA+":8080", syn))
		r.tunnel(mesh, nodeB, tcp(from, client, syn|ack))
		if got := noteOf(r.underlay(tcp(client, nodeA+":8080", ack))) != [4]byte{}; got != want {
			t.Errorf("after a SYN|ACK from %s, direct return is %v", from, got)
		}
	}
}
