package nft

import (
	"net/netip"

	"github.com/ti-mo/conntrack"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/nft/table"
)

// SourceTranslated returns the TCP connections whose source the calling thread's network namespace translates, with the addresses that
// their packets have on the link. Each has the end in this namespace first. Connection tracking does not say who has opened a connection,
// so each is listed both as an incoming and as an outgoing one.
func SourceTranslated() (map[[2]netip.AddrPort]bool, error) {
	found := map[[2]netip.AddrPort]bool{}
	err := table.WithConntrack("list translated connections", func(c *conntrack.Conn) error {
		flows, err := c.Dump(nil)
		for _, f := range flows {
			if !f.Status.SrcNAT() || f.TupleOrig.Proto.Protocol != unix.IPPROTO_TCP {
				continue
			}
			for _, t := range []conntrack.Tuple{f.TupleOrig, f.TupleReply} {
				to := netip.AddrPortFrom(t.IP.DestinationAddress, t.Proto.DestinationPort)
				found[[2]netip.AddrPort{to, netip.AddrPortFrom(t.IP.SourceAddress, t.Proto.SourcePort)}] = true
			}
		}
		return err
	})
	return found, err
}
