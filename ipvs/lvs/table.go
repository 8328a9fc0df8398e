package lvs

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/nftset"
)

// Names in a container's nftables rule set.
const (
	tableName = "meshd-vips"
	markChain = "mark_out" // nft cannot load a saved chain with the name of a keyword, such as "mark"
	selfChain = "self"
)

// afterIPVS is a priority after that of IPVS in the output hook, NF_IP_PRI_NAT_DST+2.
const afterIPVS = nftables.ChainPriority(-90)

// ipFamily is the part of the table for one IP version.
type ipFamily struct {
	set      string
	kind     nftables.SetDatatype
	protocol byte   // NFPROTO
	offset   uint32 // of the destination in the IP header
	size     uint32
}

func ipFamilies() []ipFamily {
	return []ipFamily{
		{"vips4", nftables.TypeIPAddr, unix.NFPROTO_IPV4, 16, 4},
		{"vips6", nftables.TypeIP6Addr, unix.NFPROTO_IPV6, 24, 16},
	}
}

// transports gives each protocol the bit of its marks.
func transports() map[byte]byte {
	return map[byte]byte{unix.IPPROTO_TCP: 0, unix.IPPROTO_UDP: markUDP}
}

// readTable reads the marks of VIPs, which are nil if the table is not as putTable makes it. whole reports whether it has all rules. A
// container can write to the table, so it reads no more than `most` marks. sticky is the content of stickySet.
func readTable(most int, sticky ...uint32) (marks map[netip.Addr]uint32, whole bool, err error) {
	marks = map[netip.Addr]uint32{}
	for _, h := range ipFamilies() {
		answers, err := dump(unix.NFT_MSG_GETSETELEM, most*elementSize, attribute{unix.NFTA_SET_ELEM_LIST_TABLE, tableName}, attribute{unix.NFTA_SET_ELEM_LIST_SET, h.set})
		if errors.Is(err, unix.ENOENT) || errors.Is(err, errTooLong) {
			return nil, false, nil
		}
		if err != nil {
			return nil, false, fmt.Errorf("nftables: VIPs' marks: %w", err)
		}
		for _, m := range answers {
			for _, e := range within(m, unix.NFTA_SET_ELEM_LIST_ELEMENTS, unix.NFTA_LIST_ELEM) {
				vip := slices.Concat(within(e, unix.NFTA_SET_ELEM_KEY, unix.NFTA_DATA_VALUE)...)
				mark := slices.Concat(within(e, unix.NFTA_SET_ELEM_DATA, unix.NFTA_DATA_VALUE)...)
				if a, ok := netip.AddrFromSlice(vip); ok && len(mark) == 4 {
					marks[a] = binaryutil.NativeEndian.Uint32(mark)
				}
			}
		}
	}
	whole, err = isTableComplete(sticky)
	return marks, whole, err
}

// elementSize is an upper bound for the bytes in which the kernel describes one of our elements.
const elementSize = 100

// isTableComplete reports whether the table has the rules of putTable, by their number in each chain.
func isTableComplete(sticky []uint32) (bool, error) {
	const most = 64 << 10 // ours have less than 4 KiB
	rules, err := dump(unix.NFT_MSG_GETRULE, most, attribute{unix.NFTA_RULE_TABLE, tableName})
	if errors.Is(err, errTooLong) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("nftables: rules of table %s: %w", tableName, err)
	}
	found := map[string]int{}
	for _, r := range rules {
		for _, chain := range within(r, unix.NFTA_RULE_CHAIN) {
			found[strings.TrimSuffix(string(chain), "\x00")]++
		}
	}
	return maps.Equal(found, map[string]int{markChain: len(transports())*len(ipFamilies()) + min(len(sticky), 1), selfChain: 1}), nil
}

// putTable replaces the table in one transaction. Without marks it only removes the table.
func putTable(marks map[netip.Addr]uint32, sticky ...uint32) error {
	c, err := nftables.New(nftables.WithSockOptions(func(c *netlink.Conn) error { return c.SetWriteBuffer(64<<10 + len(marks)*elementSize) }))
	if err != nil {
		return fmt.Errorf("nftables: %w", err)
	}
	c.DelTable(c.AddTable(&nftables.Table{Name: tableName, Family: nftables.TableFamilyINet})) // a missing one cannot be deleted
	if len(marks) > 0 {
		if err := addTable(c, marks, sticky); err != nil {
			return err
		}
	}
	if err := c.Flush(); err != nil {
		return fmt.Errorf("nftables: table %s: %w", tableName, err)
	}
	return nil
}

func addTable(c *nftables.Conn, marks map[netip.Addr]uint32, sticky []uint32) error {
	t := c.AddTable(&nftables.Table{Name: tableName, Family: nftables.TableFamilyINet})
	chain := func(name string, kind nftables.ChainType, priority *nftables.ChainPriority) *nftables.Chain {
		return c.AddChain(&nftables.Chain{Name: name, Table: t, Type: kind, Hooknum: nftables.ChainHookOutput, Priority: priority})
	}
	mark := chain(markChain, nftables.ChainTypeFilter, nftables.ChainPriorityMangle)
	c.AddRule(&nftables.Rule{Table: t, Chain: chain(selfChain, nftables.ChainTypeRoute, new(afterIPVS)), Exprs: toSelf()})
	for _, h := range ipFamilies() {
		set := &nftables.Set{Table: t, Name: h.set, KeyType: h.kind, IsMap: true, DataType: nftables.TypeMark}
		var elements []nftables.SetElement
		for a, m := range marks {
			if uint32(len(a.AsSlice())) == h.size {
				elements = append(elements, nftables.SetElement{Key: a.AsSlice(), Val: binaryutil.NativeEndian.PutUint32(m)})
			}
		}
		if err := nftset.Create(c, set, elements); err != nil {
			return fmt.Errorf("nftables: VIPs' marks: %w", err)
		}
		for protocol, bit := range transports() {
			c.AddRule(&nftables.Rule{Table: t, Chain: mark, Exprs: append(h.transport(protocol), h.mark(set, bit)...)})
		}
	}
	return addSticky(c, mark, sticky)
}

// toSelf returns the rule "meta mark & 0xff000000 == 0x6d000000 fib daddr type local meta mark set 0". When IPVS chooses this container itself,
// it keeps the packet's route to the VIP's link. A chain of type route repeats the route lookup when one of its rules changes the mark.
func toSelf() []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyMARK, Register: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4,
			Mask: binaryutil.NativeEndian.PutUint32(0xff000000), Xor: binaryutil.NativeEndian.PutUint32(0)},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: binaryutil.NativeEndian.PutUint32(markBase)},
		&expr.Fib{Register: 1, FlagDADDR: true, ResultADDRTYPE: true},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: binaryutil.NativeEndian.PutUint32(unix.RTN_LOCAL)},
		&expr.Immediate{Register: 1, Data: binaryutil.NativeEndian.PutUint32(0)},
		&expr.Meta{Key: expr.MetaKeyMARK, SourceRegister: true, Register: 1},
	}
}

// transport returns the expressions that match meta nfproto and meta l4proto.
func (h ipFamily) transport(protocol byte) []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyNFPROTO, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{h.protocol}},
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{protocol}},
	}
}

// mark returns the expressions "meta mark set daddr map @vips | bit". Packets to other destinations do not match.
func (h ipFamily) mark(set *nftables.Set, bit byte) []expr.Any {
	return []expr.Any{
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: h.offset, Len: h.size},
		&expr.Lookup{SourceRegister: 1, DestRegister: 1, IsDestRegSet: true, SetName: set.Name, SetID: set.ID},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4,
			Mask: binaryutil.NativeEndian.PutUint32(^uint32(bit)), Xor: binaryutil.NativeEndian.PutUint32(uint32(bit))},
		&expr.Meta{Key: expr.MetaKeyMARK, SourceRegister: true, Register: 1},
	}
}

const (
	markBase = 0x6d000000 // the upper bits of all our marks
	markUDP  = 1          // set for UDP, clear for TCP
)
