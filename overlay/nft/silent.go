package nft

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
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
		return change("table "+SilentTable, func(c *nftables.Conn) error {
			_, err := remove(c, SilentTable, nftables.TableFamilyARP)
			return err
		})
	}
	has := func(offset uint32, a netip.Addr) []expr.Any {
		return []expr.Any{
			&expr.Payload{DestRegister: register, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: size},
			&expr.Cmp{Op: expr.CmpOpEq, Register: register, Data: a.AsSlice()},
		}
	}
	t := newWantedTable(&nftables.Table{Name: SilentTable, Family: nftables.TableFamilyARP})
	in, out := t.addHook("input", nftables.ChainHookRef(hookIn), 0), t.addHook("output", nftables.ChainHookRef(hookOut), 0)
	for _, a := range slices.SortedFunc(maps.Keys(addrs), netip.Addr.Compare) {
		in.add(has(target, a), discard())
		out.add(has(sender, a), []expr.Any{
			&expr.Immediate{Register: register, Data: addrs[a].AsSlice()},
			&expr.Payload{OperationType: expr.PayloadWrite, SourceRegister: register, Base: expr.PayloadBaseNetworkHeader, Offset: sender, Len: size},
		})
	}
	return t.apply(nil)
}
