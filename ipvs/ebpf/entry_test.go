package ebpf

import (
	"testing"

	"github.com/meshd/meshd/ipvs"
)

// A packet from another node must not divert a container's traffic to other hosts. Only connections to published ports have an entry node.
func TestOtherNodesCannotDivertConnections(t *testing.T) {
	const (
		foreign  = "10.255.0.9:41000"
		outgoing = "10.255.0.2:41000" // of a backend
		low      = "10.255.0.9:123"
		server   = "198.51.100.53:443"
		resolver = "10.255.0.1:53"
		nodeC    = "192.0.2.3"
	)
	both(t, func(t *testing.T, proto ipvs.Protocol, pkt func(src, dst string, flags uint8) frame) {
		r := newRig(t)
		r.set(publishedState(nodeB, proto, backend(task)))
		for _, from := range []string{foreign, outgoing, low} {
			for _, to := range []string{server, resolver} {
				for _, flags := range []uint8{syn, syn | ack, ack} {
					f := pkt(to, from, flags)
					is(t, "sent by another node", r.tunnel(mesh, nodeC, f), tunnelled, to, from)
					got := r.container(mesh, pkt(from, to, ack))
					is(t, "sent by the container", got, container, from, to)
					if got.verdict != next {
						t.Errorf("%s to %s is diverted after a packet with flags %x: %v", from, to, flags, got)
					}
				}
			}
		}
	})
}

// answersTo checks that an answer goes to the node where its connection entered.
func (r *rig) answersTo(what, node string, answer frame) {
	r.t.Helper()
	if got := r.container(mesh, answer); got.verdict != toNode || got.node.String() != node {
		r.t.Errorf("%s: the answer must go to %s: %v", what, node, got)
	}
}

// A backend's connections continue after it is removed.
func TestEntryOfRemovedBackend(t *testing.T) {
	both(t, func(t *testing.T, proto ipvs.Protocol, pkt func(src, dst string, flags uint8) frame) {
		r := newRig(t)
		const high, samePort = "10.255.0.3:51820", "10.255.0.4:8080"
		r.set(publishedState(nodeB, proto, backend(task), backend(high), backend("10.255.0.4")))
		for _, to := range []string{task, high, samePort} {
			r.tunnel(mesh, nodeA, pkt(client, to, ack)) // its entry was evicted
			r.answersTo("of "+to, nodeA, pkt(to, client, ack))
		}
		r.restart()
		r.set(publishedState(nodeB, proto))
		for _, to := range []string{task, high, samePort} {
			r.tunnel(mesh, nodeA, pkt(client, to, ack))
			r.answersTo("of "+to+", which is removed", nodeA, pkt(to, client, ack))
		}
	})
}

// A port may be published on addresses that only other nodes have, and may map to any port of a container.
func TestEntryOfPortPublishedElsewhere(t *testing.T) {
	both(t, func(t *testing.T, proto ipvs.Protocol, pkt func(src, dst string, flags uint8) frame) {
		const high = "10.255.0.3:51820"
		r := newRig(t)
		state := ipvs.State{MeshVNI: mesh, NodeAddrs: publishedState(nodeB, proto).NodeAddrs}
		for _, to := range []string{task, high} {
			state.Targets = append(state.Targets, ipvs.Target{Addr: ap(to).Addr(), Port: ap(to).Port(), Protocol: proto})
		}
		r.set(state)
		for _, to := range []string{task, high} {
			r.tunnel(mesh, nodeA, pkt(client, to, syn))
			r.answersTo("accepted", nodeA, pkt(to, client, syn|ack))
			r.tunnel(mesh, nodeA, pkt(client, to, ack))
			r.answersTo("data", nodeA, pkt(to, client, ack))
		}
	})
}

// Other nodes reach only the published ports of containers, whatever networks these are on.
func TestOtherNodesReachOnlyPublishedPorts(t *testing.T) {
	both(t, func(t *testing.T, proto ipvs.Protocol, pkt func(src, dst string, flags uint8) frame) {
		const closed, from = "10.255.0.2:5432", "198.51.100.7:41000"
		r := newRig(t)
		r.set(publishedState(nodeB, proto, backend(task)))
		for _, flags := range []uint8{syn, syn | ack, ack} {
			if got := r.tunnel(mesh, nodeA, pkt(from, closed, flags)); got.verdict != refuse {
				t.Errorf("flags %x to a port that is not published: %v", flags, got)
			}
		}
		if got := r.container(mesh, pkt(closed, from, syn|ack)); got.verdict != next {
			t.Errorf("the answer goes to the other node: %v", got)
		}
		if got := r.tunnel(mesh, nodeA, pkt(from, task, syn)); got.verdict != next {
			t.Errorf("to a published port: %v", got)
		}
		if got := r.tunnel(net1, nodeA, pkt("10.1.0.9:41000", "10.1.0.2:5432", syn)); got.verdict != next {
			t.Errorf("between containers of a network: %v", got)
		}
	})
}

// Packets whose ports cannot be read are dropped, too. ICMP passes, for errors and pings.
func TestOtherNodesCannotHidePorts(t *testing.T) {
	r := newRig(t)
	r.set(publishedState(nodeB, ipvs.TCP, backend(task)))
	first := tcp(client, task, syn)
	first.more = true
	const ports = 14 + 20 + 8 // the rest of the TCP header is in the next fragment
	for _, c := range []struct {
		what   string
		packet []byte
		want   uint32
	}{
		{"a part of a TCP header", first.bytes()[:ports], refuse},
		{"SCTP", frame{proto: 132, src: ap(client), dst: ap(task), payload: make([]byte, 32)}.bytes(), refuse},
		{"a ping", frame{proto: 1, icmpType: 8, src: ap("198.51.100.7:0"), dst: ap("10.255.0.2:0")}.bytes(), next},
	} {
		if got, _ := r.runBytes(r.b.objects.BalanceTunnel, mesh, nodeA, c.packet); got.verdict != c.want {
			t.Errorf("%s: verdict %d, want %d", c.what, got.verdict, c.want)
		}
	}
}
