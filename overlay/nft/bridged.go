package nft

import (
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
)

// responsePriority is RESPONSE_PRIORITY of datapath/bpf/from_outside.h.
const responsePriority = 0x4c000000

// markResponses: ct direction reply ct status snat ip daddr <subnet> meta priority set 4c00:0; ip6 daddr for IPv6.
//
// With br_netfilter, a bridge runs the prerouting hook before the eBPF program on its device. The program then sees a response
// with the container's address restored, which looks like a direct frame for a published port. The sender does not tell them
// apart: if the node's own link is a bridge, peers send both.
func markResponses(t *nftables.Table, c *nftables.Chain, subnet netip.Prefix) *nftables.Rule {
	return rule(t, c, subnet, slices.Concat(
		direction(reply),
		[]expr.Any{&expr.Ct{Key: expr.CtKeySTATUS, Register: register}}, anyOf(statusSNAT, expr.CmpOpNeq),
		within(subnet, destination4, destination6),
		[]expr.Any{
			&expr.Immediate{Register: register, Data: binaryutil.NativeEndian.PutUint32(responsePriority)},
			&expr.Meta{Key: expr.MetaKeyPRIORITY, SourceRegister: true, Register: register},
		}))
}
