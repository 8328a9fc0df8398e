package policyfilter

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/ti-mo/conntrack"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/nft/table"
	"github.com/meshd/meshd/overlay/policy"
)

func canTrack() error {
	return table.WithConntrack("read statistics", func(c *conntrack.Conn) error {
		_, err := c.StatsGlobal()
		return err
	})
}

// Connections implements policy.Filter. It returns all open connections of the node's containers. It deletes closed ones that the rules refuse
// without a grant, since raw sockets could go on using their entries.
func (f *Filter) Connections() (list []policy.Connection, err error) {
	if len(f.tables) == 0 {
		return nil, nil
	}
	index := policy.NewIndex(f.state)
	refused := func(c policy.Connection) bool {
		source, destination := index.Ends(c)
		return policy.Decide(source, destination, c.Protocol, c.Destination.Port(), f.state.Restricted).Verdict() == policy.Refused
	}
	err = table.WithConntrack("list connections", func(c *conntrack.Conn) error {
		flows, err := c.Dump(nil)
		for _, flow := range flows {
			views := f.connectionsOf(&flow)
			if tcp := flow.ProtoInfo.TCP; tcp == nil || tcp.State != table.TCPTimeWait && tcp.State != table.TCPClose {
				list = append(list, views...)
			} else if slices.ContainsFunc(views, refused) {
				err = cmp.Or(err, table.DeleteFlow(c, &flow))
			}
		}
		return err
	})
	return list, err
}

// connectionsOf returns a flow as the containers of this node see it: the client before its destination is translated, and the server afterwards.
func (f *Filter) connectionsOf(flow *conntrack.Flow) (list []policy.Connection) {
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
func (f *Filter) End(list []policy.Connection) error {
	if len(list) == 0 {
		return nil
	}
	ended := map[policy.Connection]bool{}
	for _, c := range list {
		ended[c] = true
	}
	return table.WithConntrack("end connections", func(c *conntrack.Conn) error {
		flows, err := c.Dump(nil)
		for _, flow := range flows {
			if slices.ContainsFunc(f.connectionsOf(&flow), func(c policy.Connection) bool { return ended[c] }) {
				err = cmp.Or(err, table.DeleteFlow(c, &flow))
			}
		}
		return err
	})
}

// Track implements policy.Filter. The kernel knows most connections already, but not those that eBPF has carried so far. Only TCP needs an
// entry, since a client's next datagram makes one.
func (f *Filter) Track(list []policy.Connection) error {
	const (
		timeout = 5 * 24 * 60 * 60 // the kernel's default, in seconds
		status  = conntrack.StatusConfirmed | conntrack.StatusSeenReply | conntrack.StatusAssured
	)
	return table.WithConntrack("add connections", func(ct *conntrack.Conn) error {
		for _, c := range list {
			if c.Protocol != policy.TCP {
				continue
			}
			flow := conntrack.NewFlow(unix.IPPROTO_TCP, status, c.Source.Addr(), c.Destination.Addr(), c.Source.Port(), c.Destination.Port(), timeout, 0)
			flow.ProtoInfo.TCP = &conntrack.ProtoInfoTCP{State: table.TCPEstablished, OriginalFlags: table.TCPLiberal, ReplyFlags: table.TCPLiberal}
			if err := table.CreateFlow(ct, flow); err != nil {
				return err
			}
		}
		return nil
	})
}
