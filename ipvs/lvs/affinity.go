package lvs

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/nftset"
)

// stickySet has the UDP marks of VIPs with affinity. IPVS keeps affinity for each service, so a rule gives their datagrams to the
// service for TCP. The set and the rule exist only if there are such VIPs.
const stickySet = "sticky"

// stickyMarks returns the desired content of stickySet, sorted.
func stickyMarks(want map[key]service, marks map[netip.Addr]uint32) []uint32 {
	var out []uint32
	for k, s := range want {
		if k.udp && s.hasAffinity() {
			out = append(out, marks[k.vip]|markUDP)
		}
	}
	slices.Sort(out)
	return out
}

func (s service) hasAffinity() bool {
	return s.flags&flagPersistent != 0 || s.flags == flagMaglevFallback
}

// readSticky returns the content of stickySet, sorted. It returns nil if there are more than `most` marks.
func readSticky(most int) ([]uint32, error) {
	answers, err := dump(unix.NFT_MSG_GETSETELEM, most*elementSize, attribute{unix.NFTA_SET_ELEM_LIST_TABLE, tableName}, attribute{unix.NFTA_SET_ELEM_LIST_SET, stickySet})
	if errors.Is(err, unix.ENOENT) || errors.Is(err, errTooLong) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("nftables: VIPs with affinity: %w", err)
	}
	var out []uint32
	for _, m := range answers {
		for _, mark := range within(m, unix.NFTA_SET_ELEM_LIST_ELEMENTS, unix.NFTA_LIST_ELEM, unix.NFTA_SET_ELEM_KEY, unix.NFTA_DATA_VALUE) {
			if len(mark) == 4 {
				out = append(out, binaryutil.NativeEndian.Uint32(mark))
			}
		}
	}
	slices.Sort(out)
	return out, nil
}

// addSticky adds stickySet, and the rule "meta mark @sticky meta mark set meta mark & ~1".
func addSticky(c *nftables.Conn, chain *nftables.Chain, marks []uint32) error {
	if len(marks) == 0 {
		return nil
	}
	set := &nftables.Set{Table: chain.Table, Name: stickySet, KeyType: nftables.TypeMark}
	elements := make([]nftables.SetElement, len(marks))
	for i, m := range marks {
		elements[i].Key = binaryutil.NativeEndian.PutUint32(m)
	}
	if err := nftset.Create(c, set, elements); err != nil {
		return fmt.Errorf("nftables: VIPs with affinity: %w", err)
	}
	c.AddRule(&nftables.Rule{Table: chain.Table, Chain: chain, Exprs: []expr.Any{
		&expr.Meta{Key: expr.MetaKeyMARK, Register: 1},
		&expr.Lookup{SourceRegister: 1, SetName: set.Name, SetID: set.ID},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: binaryutil.NativeEndian.PutUint32(^uint32(markUDP)), Xor: make([]byte, 4)},
		&expr.Meta{Key: expr.MetaKeyMARK, SourceRegister: true, Register: 1},
	}})
	return nil
}
