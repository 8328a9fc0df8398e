package nft

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/ti-mo/conntrack"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/policy"
)

// States of TCP in linux/netfilter/nf_conntrack_tcp.h.
const tcpEstablished, tcpTimeWait, tcpClose = 3, 7, 8

func withConntrack(what string, do func(*conntrack.Conn) error) error {
	c, err := conntrack.Dial(nil)
	if err == nil {
		defer c.Close()
		err = do(c)
	}
	if err != nil {
		return fmt.Errorf("conntrack: %s: %w", what, err)
	}
	return nil
}

func canTrack() error {
	return withConntrack("read statistics", func(c *conntrack.Conn) error {
		_, err := c.StatsGlobal()
		return err
	})
}

// Connections implements policy.Filter. It returns all open connections of the node's containers. It deletes closed ones that the rules refuse
// without a grant, since raw sockets could go on using their entries.
func (f *PolicyFilter) Connections() (list []policy.Connection, err error) {
	if len(f.tables) == 0 {
		return nil, nil
	}
	index := policy.NewIndex(f.state)
	refused := func(c policy.Connection) bool {
		source, destination := index.Ends(c)
		return policy.Decide(source, destination, c.Protocol, c.Destination.Port(), f.state.Restricted).Verdict() == policy.Refused
	}
	err = withConntrack("list connections", func(c *conntrack.Conn) error {
		flows, err := c.Dump(nil)
		for _, flow := range flows {
			views := f.connectionsOf(&flow)
			if tcp := flow.ProtoInfo.TCP; tcp == nil || tcp.State != tcpTimeWait && tcp.State != tcpClose {
				list = append(list, views...)
			} else if slices.ContainsFunc(views, refused) {
				err = cmp.Or(err, deleteFlow(c, &flow))
			}
		}
		return err
	})
	return list, err
}

// connectionsOf returns a flow as the containers of this node see it: the client before its destination is translated, and the server afterwards.
func (f *PolicyFilter) connectionsOf(flow *conntrack.Flow) (list []policy.Connection) {
	first, response := flow.TupleOrig, flow.TupleReply
	c := policy.Connection{
		Protocol:    protocolOf(first.Proto.Protocol),
		Source:      netip.AddrPortFrom(first.IP.SourceAddress, max(first.Proto.SourcePort, first.Proto.ICMPID)),
		Destination: netip.AddrPortFrom(first.IP.DestinationAddress, first.Proto.DestinationPort),
	}
	if c.Destination.Port() == f.resolver && slices.Contains(f.state.Gateways, c.Destination.Addr()) {
		return nil
	}
	client, server := f.addressOf(c.Source.Addr(), response.IP.SourceAddress), f.addressOf(response.IP.SourceAddress, c.Source.Addr())
	// A machine outside can have an address of an overlay network. Its connections to and from containers are on the ingress network.
	external := func(a policy.Address) bool { return a.Local && a.VNI == f.state.IngressVNI }
	if client.Local && (external(client) || !external(server)) {
		c.VNI = client.VNI
		list = append(list, c)
	}
	if server.Local && (external(server) || !external(client)) {
		c.VNI, c.Inbound, c.Destination = server.VNI, true, netip.AddrPortFrom(server.Addr, response.Proto.SourcePort)
		list = append(list, c)
	}
	return list
}

// End implements policy.Filter. It deletes the connections from connection tracking, so that their next packets meet the rules.
func (f *PolicyFilter) End(list []policy.Connection) error {
	if len(list) == 0 {
		return nil
	}
	ended := map[policy.Connection]bool{}
	for _, c := range list {
		ended[c] = true
	}
	return withConntrack("end connections", func(c *conntrack.Conn) error {
		flows, err := c.Dump(nil)
		for _, flow := range flows {
			if slices.ContainsFunc(f.connectionsOf(&flow), func(c policy.Connection) bool { return ended[c] }) {
				err = cmp.Or(err, deleteFlow(c, &flow))
			}
		}
		return err
	})
}

func deleteFlow(c *conntrack.Conn, flow *conntrack.Flow) error {
	if flow.TupleOrig.Proto.Protocol == 0 {
		return nil // the library cannot name it, and no IP socket receives it
	}
	err := c.Delete(conntrack.Flow{TupleOrig: flow.TupleOrig, TupleReply: flow.TupleReply, Zone: flow.Zone})
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	return err
}

// Track implements policy.Filter. The kernel knows most connections already, but not those that eBPF has carried so far. Only TCP needs an
// entry, since a client's next datagram makes one.
func (f *PolicyFilter) Track(list []policy.Connection) error {
	const (
		liberal = 0x0808           // IP_CT_TCP_FLAG_BE_LIBERAL and its mask: the scale of the windows is unknown
		timeout = 5 * 24 * 60 * 60 // the kernel's default, in seconds
		status  = conntrack.StatusConfirmed | conntrack.StatusSeenReply | conntrack.StatusAssured
	)
	return withConntrack("add connections", func(ct *conntrack.Conn) error {
		for _, c := range list {
			if c.Protocol != policy.TCP {
				continue
			}
			flow := conntrack.NewFlow(unix.IPPROTO_TCP, status, c.Source.Addr(), c.Destination.Addr(), c.Source.Port(), c.Destination.Port(), timeout, 0)
			flow.ProtoInfo.TCP = &conntrack.ProtoInfoTCP{State: tcpEstablished, OriginalFlags: liberal, ReplyFlags: liberal}
			if err := ct.Create(flow); err != nil && !errors.Is(err, unix.EEXIST) {
				return err
			}
		}
		return nil
	})
}
