package ebpf

import (
	"net/netip"
	"testing"

	"github.com/meshd/meshd/ipvs"
)

// A port on the node's mesh address forwards to one task. Only processes of the node can use it.
func TestPortForwards(t *testing.T) {
	const inside = "10.255.0.1"
	both(t, func(t *testing.T, proto ipvs.Protocol, pkt func(src, dst string, flags uint8) frame) {
		state := publishedState(nodeA, proto, backend(task))
		state.MeshAddr = netip.MustParseAddr(inside)
		state.Services[0].VIP = state.MeshAddr
		a, b := newRig(t), newRig(t)
		a.set(state)
		b.set(state)
		delivered(t, "of the node", a.lo(pkt(inside+":41000", inside+":8080", syn)), local, inside+":41000", task)
		is(t, "at B", b.tunnel(mesh, nodeA, pkt(inside+":41000", task, syn)), tunnelled, inside+":41000", task)
		answer := b.container(mesh, pkt(task, inside+":41000", syn|ack))
		is(t, "answer at B", answer, container, task, inside+":41000")
		is(t, "answer at A", a.tunnel(mesh, nodeB, pkt(task, inside+":41000", syn|ack)), redirected, inside+":8080", inside+":41000")
		f := pkt("10.255.0.9:41000", inside+":8080", syn)
		is(t, "of a container", a.container(mesh, f), container, "10.255.0.9:41000", inside+":8080")
		for _, to := range []string{inside + ":8080", nodeA + ":8080"} {
			f = pkt(client, to, syn)
			passed(t, "from outside to "+to, a.underlay(f), underlay, f)
		}
		f = pkt(nodeA+":41000", nodeA+":8080", syn)
		passed(t, "of the node to its other address", a.lo(f), local, f)
	})
}
