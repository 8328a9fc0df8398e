package handover

import (
	"net/netip"
	"slices"
	"time"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/conntrack"
	"github.com/meshd/meshd/overlay/nft"
	"github.com/meshd/meshd/overlay/sockdiag"
)

const (
	// flowTime is how long a UDP flow lasts without a packet (RFC 4787 REQ-5), and closingTime the same for TCP that is not open.
	flowTime, closingTime = 2 * time.Minute, time.Minute
	// flowPause is how long a silent UDP flow keeps a drain going. The proxy pings its HTTP/3 clients more often.
	flowPause = 20 * time.Second
)

// inventory has the connections of an address on this node.
type inventory struct {
	// balanced are those of clients outside to tasks, and outgoing those of tasks to the outside. Both can move.
	balanced, outgoing []ipvs.Connection
	// others end on this node, or other programs translate them. They include closed ones.
	others []ipvs.Connection
	// tasks has the nodes of containers' addresses.
	tasks map[netip.Addr]string
	local func(netip.Addr) bool
}

func (d *drainer) inventory() (s inventory, err error) {
	if s.tasks, err = d.cluster.Load().tasks(); err != nil {
		return inventory{}, err
	}
	s.local = localClients(s.tasks)
	if s.balanced, err = d.cfg.Balancer.Offer(d.addr); err != nil {
		return inventory{}, err
	}
	movable := func(x ipvs.Connection) bool {
		return x.Valid() && s.tasks[x.Backend.Addr()] != "" && !s.local(x.Client.Addr())
	}
	s.balanced = slices.DeleteFunc(s.balanced, func(x ipvs.Connection) bool { return !movable(x) })
	balanced := map[nft.Caller]bool{} // with eBPF too, the first packet may leave an entry in connection tracking
	for _, x := range s.balanced {
		balanced[callerOf(x)] = true
	}
	s.others, err = sockets(d.addr)
	exact := err == nil
	err = conntrack.With(func(t *conntrack.Table) error {
		entries, err := t.List(d.addr, nft.MovedZone)
		for _, e := range entries {
			switch x := e.Connection; {
			case outgoing(x, d.addr, s.tasks):
				s.outgoing = append(s.outgoing, x)
			case x.Protocol == ipvs.UDP && d.cfg.Follows != nil && d.cfg.Follows(x.To.Port()):
			case x.To.Addr() == d.addr && !movable(x) && !balanced[callerOf(x)]:
				if exact && x.Protocol == ipvs.TCP && x.To == x.Backend {
					x.Phase = ipvs.Closed // its socket decides, since the entry of a vanished client stays for days
				}
				s.others = append(s.others, x)
			}
		}
		return err
	})
	return s, err
}

// sockets returns the TCP connections of this node's processes on an address.
func sockets(a netip.Addr) (list []ipvs.Connection, err error) {
	err = sockdiag.EachConnection(a, func(_ *sockdiag.Conn, s sockdiag.Socket) {
		list = append(list, ipvs.Connection{Phase: ipvs.Open, Translation: ipvs.Translation{Protocol: ipvs.TCP, Client: s.Remote, To: s.Local}})
	})
	return list, err
}

// alive reports whether a connection may have further packets.
func alive(x ipvs.Connection) bool {
	if x.Protocol == ipvs.UDP {
		return x.Idle <= flowTime
	}
	return x.Phase == ipvs.Open || x.Phase != ipvs.Closed && x.Idle <= closingTime
}

func callerOf(x ipvs.Connection) nft.Caller {
	return nft.Caller{Protocol: uint8(x.Protocol), From: x.Client, Port: x.To.Port()}
}

// noteCallers reports whether a client outside has opened a connection since the last round.
func (d *drainer) noteCallers(s inventory) (arrived bool) {
	before := d.seen
	d.seen = make(map[nft.Caller]bool, len(before))
	for _, x := range slices.Concat(s.balanced, s.others) {
		d.seen[callerOf(x)] = true
		arrived = arrived || !before[callerOf(x)] && !s.local(x.Client.Addr())
	}
	return arrived
}

// remaining returns the callers whose packets the holder must relay, and the number of connections that keep the drain going. Those of UDP
// come first, since the holder cannot recognize them otherwise.
func (d *drainer) remaining(s inventory) (callers []nft.Caller, needed int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, x := range slices.Concat(s.others, s.balanced) {
		step, open := d.drain.steps[x.Translation], x.Phase == ipvs.Open
		if step == followed || step == disowned {
			open = open && x.Idle < linkSettle // its client still sends to this node
		} else if x.Protocol == ipvs.UDP {
			open = x.Idle <= flowPause
		}
		if open {
			needed++
		}
		if step != followed && (open || x.Protocol == ipvs.TCP && alive(x) && x.Idle <= flowPause) {
			callers = append(callers, callerOf(x))
		}
	}
	slices.SortStableFunc(callers, func(a, b nft.Caller) int { return int(b.Protocol) - int(a.Protocol) })
	return callers, needed
}
