package ebpf

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/meshd/meshd/internal/conntable"
	"github.com/meshd/meshd/ipvs"
)

// shareConnections is the size of the tables here.
const shareConnections = 2048

// Idle connections survive when one client, or an attacker with many forged addresses, opens five times as many connections as the table holds.
func TestFloodKeepsConnectionsOfOthers(t *testing.T) {
	inside := func(i int) string { return fmt.Sprintf("10.1.0.66:%d", 1024+i) }
	outside := func(i int) string { return fmt.Sprintf("203.0.113.66:%d", 1024+i) }
	forged := func(i int) string { return fmt.Sprintf("203.0.%d.%d:%d", i>>8, i&255, 1024+i) }
	twice := func(send func(r *rig, from string)) func(r *rig, i int) {
		return func(r *rig, i int) {
			send(r, forged(i))
			if (i+1)%shareConnections > 0 {
				return
			}
			time.Sleep(1100 * time.Millisecond) // the programs count seconds
			for j := i + 1 - shareConnections; j <= i; j++ {
				send(r, forged(j))
			}
		}
	}
	// blind is an acknowledgement by a client that has not received the SYN|ACK.
	blind := func(src, dst string) frame {
		f := tcp(src, dst, ack)
		f.ack = 4242
		return f
	}
	answer := func(r *rig, from string, got result) { r.tunnel(net1, nodeB, udp(got.dst.String(), from, "answer")) }
	for _, c := range []struct {
		name string
		open func(r *rig, i int)
	}{
		{"UDP from a container", func(r *rig, i int) { r.container(net1, udp(inside(i), vip+":53", "x")) }},
		{"answered UDP from a container", func(r *rig, i int) {
			answer(r, inside(i), r.container(net1, udp(inside(i), vip+":53", "x")))
		}},
		{"TCP connections of a container", func(r *rig, i int) {
			to := r.container(net1, tcp(inside(i), vip+":80", syn)).dst.String()
			r.tunnel(net1, nodeB, tcp(to, inside(i), syn|ack))
			r.container(net1, tcp(inside(i), vip+":80", ack))
		}},
		{"TCP connections of a client outside", func(r *rig, i int) {
			to := r.underlay(tcp(outside(i), nodeA+":8081", syn)).dst.String()
			r.tunnel(mesh, nodeB, tcp(to, outside(i), syn|ack))
			r.underlay(tcp(outside(i), nodeA+":8081", ack))
		}},
		{"UDP from outside", func(r *rig, i int) { r.underlay(udp(outside(i), nodeA+":8080", "x")) }},
		{"UDP from forged addresses", func(r *rig, i int) { r.underlay(udp(forged(i), nodeA+":8080", "x")) }},
		{"repeated UDP from forged addresses", twice(func(r *rig, from string) { r.underlay(udp(from, nodeA+":8080", "x")) })},
		{"answered UDP from forged addresses", twice(func(r *rig, from string) {
			to := r.underlay(udp(from, nodeA+":8080", "x")).dst.String()
			r.tunnel(mesh, nodeB, udp(to, from, "answer"))
		})},
		{"repeated UDP from forged addresses through another node", twice(func(r *rig, from string) {
			r.tunnel(mesh, nodeB, udp(from, "10.255.0.2:80", "x"))
			r.container(mesh, udp("10.255.0.2:80", from, "answer"))
		})},
		{"TCP handshakes from forged addresses", func(r *rig, i int) {
			to := r.underlay(tcp(forged(i), nodeA+":8081", syn)).dst.String()
			r.tunnel(mesh, nodeB, tcp(to, forged(i), syn|ack))
			r.underlay(blind(forged(i), nodeA+":8081"))
			r.tunnel(mesh, nodeB, tcp(to, forged(i), ack)) // rejects that acknowledgement
		}},
		{"TCP handshakes from forged addresses, with direct return", func(r *rig, i int) {
			r.underlay(tcp(forged(i), nodeA+":8082", syn))
			r.tunnel(mesh, nodeB, tcp(nodeA+":8082", forged(i), syn|ack))
			r.underlay(blind(forged(i), nodeA+":8082"))
		}},
		{"TCP handshakes from forged addresses, with direct return of the SYN|ACK", func(r *rig, i int) {
			r.underlay(tcp(forged(i), nodeA+":8082", syn))
			r.underlay(blind(forged(i), nodeA+":8082"))
		}},
		{"TCP handshakes from forged addresses through another node", func(r *rig, i int) {
			r.tunnel(mesh, nodeB, tcp(forged(i), "10.255.0.2:80", syn))
			r.container(mesh, tcp("10.255.0.2:80", forged(i), syn|ack))
			r.tunnel(mesh, nodeB, blind(forged(i), "10.255.0.2:80"))
			r.container(mesh, tcp("10.255.0.2:80", forged(i), ack))
		}},
		{"UDP from outside through another node", func(r *rig, i int) { r.tunnel(mesh, nodeB, udp(outside(i), "10.255.0.2:80", "x")) }},
		{"UDP from an IPv6 network", func(r *rig, i int) {
			from := netip.AddrPortFrom(netip.MustParseAddr(fmt.Sprintf("2001:db8::%x", i+1)), 1024).String()
			r.tunnel(mesh, nodeB, udp(from, "[fd00::9]:53", "x"))
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newRigOf(t, ModeAuto, shareConnections)
			state := busyState()
			state.Services = append(state.Services, ipvs.Service{
				Key: ipvs.Key{VNI: mesh, VIP: netip.IPv6Unspecified(), Port: 53, Protocol: ipvs.UDP}, Backends: []ipvs.Backend{backend("[fd00::9]:53")}})
			plain := publishedState(nodeA, ipvs.TCP, backend("10.255.0.2:80")).Services[0]
			direct := plain
			plain.Port, direct.Port, direct.DirectReturn = 8081, 8082, true
			state.Services = append(state.Services, plain, direct)
			state.TunnelAddr = ap(nodeA + ":0").Addr()
			r.set(state)
			idle := r.begin(20000, 20050)
			idle.goOn("at first")
			r.pass(30)
			idle.goOn("later")
			for i := range 5 * shareConnections {
				c.open(r, i)
			}
			idle.goOn("after the flood")
		})
	}
}

// UDP flows from outside that begin when their share is used up stay with their backends while they are active.
func TestFloodKeepsActiveUDPFlows(t *testing.T) {
	r := newRigOf(t, ModeAuto, shareConnections)
	r.set(busyState())
	flood := func(from, to int) {
		for i := from; i < to; i++ {
			r.underlay(udp(fmt.Sprintf("203.0.%d.%d:%d", i>>8, i&255, 1024+i), nodeA+":8080", "x"))
		}
	}
	flood(0, shareConnections)
	active := r.begin(20000, 20000+shareConnections*3/8) // three quarters of the queue, all in a row
	time.Sleep(1100 * time.Millisecond)                  // the programs count seconds
	active.goOn("a second later")
	flood(shareConnections, 5*shareConnections)
	active.goOn("after the flood")
}

// A client beyond its share keeps the connections that it uses while it opens and closes many others.
func TestClientBeyondItsShareKeepsActiveConnections(t *testing.T) {
	r := newRigOf(t, ModeAuto, shareConnections)
	r.set(vipState(backend("10.1.0.2"), backend("10.1.0.3")))
	open := func(port int) (from, to string) {
		from = fmt.Sprintf("10.1.0.66:%d", port)
		to = r.container(net1, tcp(from, vip+":80", syn)).dst.String()
		r.tunnel(net1, nodeB, tcp(to, from, syn|ack))
		r.container(net1, tcp(from, vip+":80", ack))
		return from, to
	}
	used := map[string]string{}
	for i := range shareConnections / 4 {
		from, to := open(10000 + i)
		used[from] = to
		for j := range 5 {
			short, _ := open(20000 + 5*i + j)
			r.container(net1, tcp(short, vip+":80", rst))
		}
	}
	lost := 0
	for from, to := range used {
		if got := r.container(net1, tcp(from, vip+":80", ack)); got.code != container || got.dst.String() != to {
			lost++
		}
	}
	if lost > 0 {
		t.Errorf("%d of %d connections are lost", lost, len(used))
	}
}

// A real client's connection stops counting as unassured after the handshake, on whichever node sees it. Other
// connections then cannot replace it.
func TestHandshakeAssuresConnection(t *testing.T) {
	const to = "10.255.0.2:80"
	reply := tcp(to, client, ack)
	reply.payload = []byte("data")
	for name, handshake := range map[string]func(r *rig){
		"on the entry node": func(r *rig) {
			r.underlay(tcp(client, nodeA+":8080", syn))
			r.tunnel(mesh, nodeB, tcp(to, client, syn|ack))
			r.underlay(tcp(client, nodeA+":8080", ack))
		},
		"with direct return": func(r *rig) {
			r.underlay(tcp(client, nodeA+":8081", syn))
			r.tunnel(mesh, nodeB, tcp(nodeA+":8081", client, syn|ack))
			r.underlay(tcp(client, nodeA+":8081", ack))
		},
		"on the backend's node": func(r *rig) {
			r.tunnel(mesh, nodeB, tcp(client, to, syn))
			r.container(mesh, tcp(to, client, syn|ack))
			r.tunnel(mesh, nodeB, tcp(client, to, ack))
		},
		"by data, if the SYN|ACK was not seen": func(r *rig) {
			r.underlay(tcp(client, nodeA+":8080", syn))
			r.tunnel(mesh, nodeB, reply)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			state := returnState(nodeA, ipvs.TCP, backend(to))
			plain := state.Services[0]
			state.Services[0].Port, plain.DirectReturn = 8081, false
			state.Services = append(state.Services, plain)
			r.set(state)
			handshake(r)
			if got := r.counts().Parts; got != [4]int32{conntable.Established: 1} {
				t.Errorf("the parts have %v connections, want one that is established", got)
			}
		})
	}
}

// First fragments of packets that are never completed do not evict the ports recorded for other senders' packets.
func TestFloodKeepsFragmentsOfOthers(t *testing.T) {
	first := func(src, dst string, id int) frame {
		f := udp(src, dst, "the first part")
		f.id, f.more = uint16(id), true
		return f
	}
	later := func(src, dst string, id int) frame {
		return frame{proto: 17, src: ap(src), dst: ap(dst), id: uint16(id), offset: 64, payload: []byte("the rest")}
	}
	const inner = "10.1.0.9"
	for name, c := range map[string]struct {
		send   func(r *rig, i int)
		forged bool // entries of other packets from outside may be evicted
	}{
		"from a container":      {func(r *rig, i int) { r.container(net1, first("10.1.0.66:1", "10.1.0.77:2", i)) }, false},
		"from outside":          {func(r *rig, i int) { r.underlay(first("203.0.113.66:1", nodeA+":8080", i)) }, false},
		"through another node":  {func(r *rig, i int) { r.tunnel(mesh, nodeB, first("203.0.113.66:1", task, i)) }, false},
		"from forged addresses": {func(r *rig, i int) { r.underlay(first(fmt.Sprintf("203.0.%d.%d:1", i>>8, i&255), nodeA+":8080", 1)) }, true},
		"from a container on many networks": {func(r *rig, i int) {
			vni, from := wide(i)
			r.container(vni, first(from+":1", "10.1.0.77:2", i))
		}, false},
		"from another node, in the name of containers": {func(r *rig, i int) {
			r.tunnel(net1+uint32(i>>13), nodeB, first(fmt.Sprintf("10.1.%d.%d:1", i>>8&31, i&255), inner+":2", 1))
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.set(wideState())
			inside := r.container(net1, first(inner+":40000", vip+":53", 7)).dst.Addr()
			outside := r.underlay(first(client, nodeA+":8080", 7)).dst.Addr()
			for i := range 3 * 8192 {
				c.send(r, i)
			}
			if got := r.container(net1, later(inner+":0", vip+":0", 7)); got.code != container || got.dst.Addr() != inside {
				t.Errorf("of a container: %v, want it at %v", got, inside)
			}
			if got := r.underlay(later(ap(client).Addr().String()+":0", nodeA+":0", 7)); !c.forged && got.dst.Addr() != outside {
				t.Errorf("of a client outside: %v, want it at %v", got, outside)
			}
		})
	}
}

// Packets that forge a client's address do not use up its share. Connections that it opens afterwards are as safe as any others.
func TestForgedAddressKeepsShareOfItsOwner(t *testing.T) {
	r := newRigOf(t, ModeAuto, shareConnections)
	state := busyState()
	web := publishedState(nodeA, ipvs.TCP, backend("10.255.0.2:80")).Services[0]
	web.Port = 8081
	state.Services = append(state.Services, web)
	r.set(state)
	victim := func(port int) string { return fmt.Sprintf("198.51.100.7:%d", port) }
	for i := range shareConnections {
		r.underlay(tcp(victim(1024+i), nodeA+":8081", syn))
		r.underlay(udp(victim(1024+i), nodeA+":8080", "x"))
	}
	const from, to, first = 40000, 40050, "10.255.0.2:80"
	for port := from; port < to; port++ {
		r.underlay(tcp(victim(port), nodeA+":8081", syn))
		r.tunnel(mesh, nodeB, tcp(first, victim(port), syn|ack))
		r.underlay(tcp(victim(port), nodeA+":8081", ack))
	}
	r.pass(30)
	for range 2 {
		for i := range 2 * shareConnections {
			r.underlay(udp(fmt.Sprintf("203.0.%d.%d:%d", i>>8, i&255, 1024+i), nodeA+":8080", "x"))
			r.underlay(udp(fmt.Sprintf("203.0.%d.%d:%d", i>>8, i&255, 1024+i), nodeA+":8080", "x"))
		}
		time.Sleep(1100 * time.Millisecond) // the programs count seconds
	}
	for port := from; port < to; port++ {
		delivered(t, "an idle connection", r.underlay(tcp(victim(port), nodeA+":8081", ack)), underlay, victim(port), first)
	}
}
