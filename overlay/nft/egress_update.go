package nft

import (
	"cmp"
	"errors"
	"maps"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/ti-mo/conntrack"

	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
)

// PutEgress updates EgressTable, or deletes it if there are no containers. A connection keeps the translation of its first packet, so it
// then corrects those of containers whose source has changed. With recheck it corrects those of all containers.
func PutEgress(e Egress, recheck bool) error {
	return errors.Join(e.table(false).put(recheck), e.table(true).put(recheck))
}

// HasEgress reports whether EgressTable exists, and whether it has this configuration.
func HasEgress(e Egress) (exists, same bool, err error) {
	same = true
	for _, t := range []egressTable{e.table(false), e.table(true)} {
		held, err := t.Read(nil)
		if err != nil {
			return false, false, err
		}
		differs := held.Chains != nil
		exists = exists || differs
		if !t.unused() {
			if differs, err = t.Write(&nftables.Conn{}, held); err != nil { // the transaction is never sent
				return false, false, err
			}
		}
		same = same && !differs
	}
	return exists, same, nil
}

func (t egressTable) put(recheck bool) error {
	held, err := t.Read(nil)
	switch {
	case err != nil:
	case !t.unused():
		err = t.Apply(nil)
	case held.Chains != nil:
		err = table.Change("table "+EgressTable, func(c *nftables.Conn) error { c.DelTable(t.Table); return nil })
	}
	if err != nil {
		return err
	}
	before := sourcesIn(func(set string) map[string]string { return held.Sets[set] })
	now := sourcesIn(func(set string) map[string]string { return t.Sets[set].Elements })
	if maps.Equal(before, now) && (!recheck || len(now) == 0) {
		return nil
	}
	return table.WithConntrack("correct outgoing connections", func(c *conntrack.Conn) error {
		flows, err := c.Dump(nil)
		for _, flow := range flows {
			container := flow.TupleOrig.IP.SourceAddress
			was, want := before[container], now[container]
			if (was != want || recheck && want.IsValid()) && flow.Zone != MovedZone && t.leaves(&flow, held) {
				err = cmp.Or(err, correctSource(c, flow, was, want))
			}
		}
		return err
	})
}

// sourcesIn returns the source that each container's packets leave this node with. That is its own address on the way to a gateway, and
// the unspecified one if they are masqueraded.
func sourcesIn(set func(name string) map[string]string) map[netip.Addr]netip.Addr {
	out := map[netip.Addr]netip.Addr{}
	for _, name := range []string{mapGateways, setRemote} {
		for key, mark := range set(name) {
			container, _ := netip.AddrFromSlice([]byte(key))
			source, _ := netip.AddrFromSlice([]byte(set(mapSources)[key]))
			if name == mapGateways && mark != markText(rule.MarkGateway) {
				source = container
			}
			out[container] = cmp.Or(source, netip.IPv6Unspecified())
		}
	}
	return out
}

// leaves reports whether a connection needs a gateway.
func (t egressTable) leaves(flow *conntrack.Flow, held table.Held) bool {
	to := flow.TupleOrig.IP.DestinationAddress
	_, is := t.Sets[setDirect].Elements[string(to.AsSlice())]
	_, was := held.Sets[setDirect][string(to.AsSlice())]
	return !is && !was && !slices.ContainsFunc(t.near, func(p netip.Prefix) bool { return p.Contains(to) })
}

// MovedZone is a zone of connection tracking that no packet is in. For movedSeconds, it has the former translations of this node's
// containers whose gateway has moved away, so that they can still be handed to the new one.
const MovedZone, movedSeconds = 101, 20

// correctSource deletes a connection with the wrong source, so that its next packet is translated anew. If only the gateway has moved
// away from this node, the connection goes on. It then gets an entry at once, since the server may be the next to send.
func correctSource(c *conntrack.Conn, flow conntrack.Flow, was, want netip.Addr) error {
	first, has := flow.TupleOrig, flow.TupleReply.IP.DestinationAddress
	masquerade := !want.IsValid() || want.IsUnspecified()
	if has == want || masquerade && has != was && has != first.IP.SourceAddress {
		return nil
	}
	if err := table.DeleteFlow(c, &flow); err != nil || has != was || want != first.IP.SourceAddress || first.Proto.SourcePort == 0 {
		return err
	}
	status := flow.Status & (conntrack.StatusConfirmed | conntrack.StatusSeenReply | conntrack.StatusAssured)
	plain := conntrack.NewFlow(first.Proto.Protocol, status, want, first.IP.DestinationAddress, first.Proto.SourcePort, first.Proto.DestinationPort, max(flow.Timeout, 1), 0)
	if tcp := flow.ProtoInfo.TCP; tcp != nil {
		plain.ProtoInfo.TCP = &conntrack.ProtoInfoTCP{State: tcp.State, OriginalFlags: table.TCPLiberal, ReplyFlags: table.TCPLiberal}
	}
	former := plain
	former.Zone, former.Timeout, former.TupleReply = MovedZone, movedSeconds, flow.TupleReply
	return errors.Join(table.CreateFlow(c, plain), table.CreateFlow(c, former))
}
