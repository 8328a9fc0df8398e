package ebpf

import (
	"fmt"
	"net/netip"

	"github.com/meshd/meshd/ipvs"
)

// way is a path from a client to a backend through the nodes of a pair.
type way string

const (
	toVIP       way = "virtual IP"
	toLocalTask way = "published port"
	toOtherNode way = "published port, task on another node"
	withReturn  way = "direct server return"
)

var ways = []way{toVIP, toLocalTask, toOtherNode, withReturn}

// pair is an entry node and the node of a backend.
type pair struct{ a, b *rig }

func (p pair) set() pair {
	for node, r := range map[string]*rig{nodeA: p.a, nodeB: p.b} {
		s := vipState(backend("10.1.0.2"))
		s.TunnelAddr = netip.MustParseAddr(node)
		s.NodeAddrs = []netip.Addr{s.TunnelAddr}
		for _, proto := range []ipvs.Protocol{ipvs.TCP, ipvs.UDP} {
			for _, w := range ways[1:] {
				called, to := w.ends()
				b := backend(to)
				b.Local = (w == toLocalTask) == (node == nodeA)
				key := ipvs.Key{VNI: mesh, Port: ap(called).Port(), Protocol: proto}
				s.Services = append(s.Services, ipvs.Service{Key: key, Name: string(w), Backends: []ipvs.Backend{b}, DirectReturn: w == withReturn})
			}
		}
		r.set(s)
	}
	return p
}

func (w way) ends() (called, backend string) {
	switch w {
	case toVIP:
		return vip + ":80", "10.1.0.2:80"
	case toLocalTask:
		return nodeA + ":8080", "10.255.0.2:80"
	case toOtherNode:
		return nodeA + ":8081", "10.255.0.3:80"
	}
	return nodeA + ":8082", "10.255.0.4:80"
}

// side is the client or the server of a conn.
type side int

const byClient, byServer side = 0, 1

// conn is a TCP connection with true sequence numbers.
type conn struct {
	pair
	way    way
	client string
	// next is the next sequence number that a side sends, and got the next one that it expects.
	next, got [2]uint32
}

// conn returns a connection that has not begun, from the host with a number.
func (p pair) conn(w way, host, port int) *conn {
	network := map[bool]string{true: "10.2", false: "100.64"}[w == toVIP]
	c := &conn{pair: p, way: w, client: fmt.Sprintf("%s.%d.%d:%d", network, host>>8, host&255, port)}
	c.next = [2]uint32{uint32(port) * 0x9e3779b1, -uint32(port % 7)} // some wrap around
	return c
}

// segment returns the next segment of a side.
func (c *conn) segment(from side, flags uint8, data string) frame {
	f := frame{proto: 6, flags: flags, seq: c.next[from], ack: c.got[from], payload: []byte(data)}
	c.next[from] += uint32(len(data))
	if flags&(syn|fin) != 0 {
		c.next[from]++
	}
	return f
}

// carry passes a packet through the nodes, and reports whether it arrives with the right addresses.
func (c *conn) carry(from side, f frame) bool {
	called, task := c.way.ends()
	if from == byServer {
		f.src, f.dst = ap(task), ap(c.client)
		got, arrives := c.respond(f)
		return arrives && got.src == ap(called) && got.dst == ap(c.client)
	}
	f.src, f.dst = ap(c.client), ap(called)
	var got result
	if c.way == toVIP {
		got = c.a.container(net1, f)
	} else if got = c.a.underlay(f); c.way != toLocalTask && got.verdict == deliver {
		got.note = noteOf(got)
		got = c.b.tunnel(mesh, nodeA, got.frame)
	}
	return got.code >= forwarded && got.src == ap(c.client) && got.dst == ap(task)
}

func (c *conn) respond(f frame) (got result, arrives bool) {
	switch c.way {
	case toVIP:
		got = c.a.tunnel(net1, nodeB, f)
		return got, got.code == tunnelled
	case toLocalTask:
		got = c.a.container(mesh, f)
	default:
		if got = c.b.container(mesh, f); got.verdict != toNode {
			return got, got.verdict == giveBack
		}
		got = c.a.tunnel(mesh, nodeB, got.frame)
	}
	return got, got.code == redirected
}

// send sends the next segment of a side, and reports whether it arrives.
func (c *conn) send(from side, flags uint8, data string) bool {
	arrives := c.carry(from, c.segment(from, flags, data))
	c.got[1-from] = c.next[from]
	return arrives
}

func (c *conn) open() bool {
	return c.send(byClient, syn, "") && c.send(byServer, syn|ack, "") && c.send(byClient, ack, "")
}

func (c *conn) say(from side) bool { return c.send(from, ack, "data") && c.send(1-from, ack, "") }

func (c *conn) shut(from side) bool { return c.send(from, fin|ack, "") && c.send(1-from, ack, "") }
