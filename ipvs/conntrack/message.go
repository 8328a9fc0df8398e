package conntrack

import (
	"cmp"
	"net/netip"
	"time"

	"github.com/mdlayher/netlink"
	"github.com/ti-mo/conntrack"
	"github.com/ti-mo/netfilter"

	"github.com/meshd/meshd/ipvs"
)

// The library cannot create translated entries, nor change TCP's flags without its state. So this file has the messages
// of linux/netfilter/nfnetlink_conntrack.h.
const (
	messageNew, messageDelete = 0, 2

	attrOriginal, attrReply, attrStatus, attrProtocolInfo    = 1, 2, 3, 4
	attrNewSource, attrTimeout, attrMark, attrNewDestination = 6, 7, 8, 13
)

func (t *Table) send(kind netfilter.MessageType, flags netlink.HeaderFlags, a netip.Addr, attrs ...netfilter.Attribute) error {
	header := netfilter.Header{
		SubsystemID: netfilter.NFSubsysCTNetlink, MessageType: kind, Family: netfilter.ProtoIPv4, Flags: netlink.Request | netlink.Acknowledge | flags,
	}
	if a.Is6() {
		header.Family = netfilter.ProtoIPv6
	}
	message, err := netfilter.MarshalNetlink(header, attrs)
	if err == nil {
		_, err = t.raw.Query(message)
	}
	return err
}

// create adds an entry as an established connection. One that is closing is in TIME-WAIT, where packets still pass, and a SYN replaces it.
func (t *Table) create(e Entry) error {
	const tupleZone, tcpState, endSeconds = 3, 1, 120
	status, seconds := conntrack.StatusConfirmed|conntrack.StatusSeenReply|conntrack.StatusAssured, t.timeouts[e.Protocol][1]
	state, flags := byte(tcpEstablished), uint16(liberal)
	if e.Phase != ipvs.Open {
		seconds = endSeconds
	}
	if e.Phase > ipvs.Open {
		state, flags = tcpTimeWait, liberal|closeInit
	}
	if e.Lifetime > 0 {
		status |= conntrack.StatusFixedTimeout
	}
	reply := tuple(attrReply, e.Protocol, e.To, e.Client) // the kernel translates it
	if e.OneWay {
		reply.Children = append(reply.Children, short(tupleZone, oneWayZone))
	}
	attrs := []netfilter.Attribute{
		tuple(attrOriginal, e.Protocol, e.Client, e.To), reply, translation(attrNewSource, e.Source), translation(attrNewDestination, e.Backend),
		number(attrStatus, uint32(status)), number(attrTimeout, cmp.Or(uint32(e.Lifetime/time.Second), seconds)), number(attrMark, e.Mark),
	}
	if e.Protocol == ipvs.TCP {
		attrs = append(attrs, tcpInfo(flags, netfilter.Attribute{Type: tcpState, Data: []byte{state}}))
	}
	return t.send(messageNew, netlink.Create|netlink.Excl, e.To.Addr(), attrs...)
}

func tuple(kind uint16, p ipvs.Protocol, from, to netip.AddrPort) netfilter.Attribute {
	const addresses, source4, destination4, source6, destination6 = 1, 1, 2, 3, 4
	const ports, protocol, sourcePort, destinationPort = 2, 1, 2, 3
	return nested(kind,
		nested(addresses, address(source4, source6, from.Addr()), address(destination4, destination6, to.Addr())),
		nested(ports, netfilter.Attribute{Type: protocol, Data: []byte{byte(p)}}, short(sourcePort, from.Port()), short(destinationPort, to.Port())))
}

func translation(kind uint16, to netip.AddrPort) netfilter.Attribute {
	const lowest4, lowest6, ports, lowestPort = 1, 4, 3, 1
	return nested(kind, address(lowest4, lowest6, to.Addr()), nested(ports, short(lowestPort, to.Port())))
}

// tcpInfo sets flags in both directions.
func tcpInfo(flags uint16, more ...netfilter.Attribute) netfilter.Attribute {
	const tcp, originalFlags, replyFlags = 1, 4, 5
	return nested(attrProtocolInfo, nested(tcp, append(more, short(originalFlags, flags), short(replyFlags, flags))...))
}

func nested(kind uint16, children ...netfilter.Attribute) netfilter.Attribute {
	return netfilter.Attribute{Type: kind, Nested: true, Children: children}
}

func address(kind4, kind6 uint16, a netip.Addr) netfilter.Attribute {
	if a.Is4() {
		return netfilter.Attribute{Type: kind4, Data: a.AsSlice()}
	}
	return netfilter.Attribute{Type: kind6, Data: a.AsSlice()}
}

func short(kind, n uint16) netfilter.Attribute {
	return netfilter.Attribute{Type: kind, Data: netfilter.Uint16Bytes(n)}
}

func number(kind uint16, n uint32) netfilter.Attribute {
	return netfilter.Attribute{Type: kind, Data: netfilter.Uint32Bytes(n)}
}
