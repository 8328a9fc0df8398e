package nft

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
)

// SilentTable keeps addresses out of ARP that the node has only for its open connections.
const SilentTable = "meshd_silent"

// PutSilent drops ARP requests for the keys of addrs. In the node's own requests, which would redirect its neighbours, it replaces each key
// by its value. Without addresses, it removes the table.
func PutSilent(addrs map[netip.Addr]netip.Addr) error {
	const (
		hookIn, hookOut      = 0, 1 // NF_ARP_IN, NF_ARP_OUT
		sender, target, size = 14, 24, 4
	)
	if len(addrs) == 0 {
		return table.Delete(SilentTable, nftables.TableFamilyARP)
	}
	has := func(offset uint32, a netip.Addr) []expr.Any {
		return []expr.Any{
			&expr.Payload{DestRegister: rule.Register, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: size},
			&expr.Cmp{Op: expr.CmpOpEq, Register: rule.Register, Data: a.AsSlice()},
		}
	}
	t := table.New(&nftables.Table{Name: SilentTable, Family: nftables.TableFamilyARP})
	in, out := t.AddHook("input", nftables.ChainHookRef(hookIn), 0), t.AddHook("output", nftables.ChainHookRef(hookOut), 0)
	for _, a := range slices.SortedFunc(maps.Keys(addrs), netip.Addr.Compare) {
		in.Add(has(target, a), rule.Discard())
		out.Add(has(sender, a), []expr.Any{
			&expr.Immediate{Register: rule.Register, Data: addrs[a].AsSlice()},
			&expr.Payload{OperationType: expr.PayloadWrite, SourceRegister: rule.Register, Base: expr.PayloadBaseNetworkHeader, Offset: sender, Len: size},
		})
	}
	return t.Apply(nil)
}
