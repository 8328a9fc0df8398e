package nft

import (
	"net/netip"
	"slices"

	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"

	"github.com/meshd/meshd/overlay/nft/rule"
)

// responsePriority is RESPONSE_PRIORITY of datapath/bpf/from_outside.h.
const responsePriority = 0x4c000000

// markResponses: ct direction reply ct status snat ip daddr <subnet> meta priority set 4c00:0; ip6 daddr for IPv6.
//
// With br_netfilter, a bridge runs the prerouting hook before the eBPF program on its device. The program then sees a response
// with the container's address restored, which looks like a direct frame for a published port. The sender does not tell them
// apart: if the node's own link is a bridge, peers send both.
func markResponses(subnet netip.Prefix) []expr.Any {
	return slices.Concat(
		rule.Direction(rule.Reply),
		rule.SourceTranslated(),
		rule.Within(subnet, rule.Destination),
		[]expr.Any{
			&expr.Immediate{Register: rule.Register, Data: binaryutil.NativeEndian.PutUint32(responsePriority)},
			&expr.Meta{Key: expr.MetaKeyPRIORITY, SourceRegister: true, Register: rule.Register},
		})
}
