package table

import (
	"encoding/binary"
	"fmt"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/nftbatch"
)

// ReplaceRules replaces the rules of an existing chain in one transaction. It is for rules that set an IPv6 address: the library
// omits CsumFlags unless the header has a checksum of its own (v0.3.0), which leaves the checksums of UDP, TCP and ICMPv6 wrong.
func ReplaceRules(chain *nftables.Chain, comment []byte, rules [][]expr.Any) error {
	var batch []netlink.Message
	for _, exprs := range append([][]expr.Any{nil}, rules...) {
		m, err := ruleMessage(chain, comment, exprs)
		if err != nil {
			return err
		}
		batch = append(batch, m)
	}
	if err := nftbatch.Commit(0, batch); err != nil {
		return fmt.Errorf("nftables: rules of table %s: %w", chain.Table.Name, err)
	}
	return nil
}

// ruleMessage returns the request that appends a rule. Without expressions, it flushes the chain.
func ruleMessage(chain *nftables.Chain, comment []byte, exprs []expr.Any) (netlink.Message, error) {
	family := byte(chain.Table.Family)
	h := netlink.Header{Type: unix.NFNL_SUBSYS_NFTABLES<<8 | unix.NFT_MSG_DELRULE, Flags: netlink.Request | netlink.Acknowledge}
	rule := netlink.NewAttributeEncoder()
	rule.String(unix.NFTA_RULE_TABLE, chain.Table.Name)
	rule.String(unix.NFTA_RULE_CHAIN, chain.Name)
	if len(exprs) > 0 {
		h.Type, h.Flags = unix.NFNL_SUBSYS_NFTABLES<<8|unix.NFT_MSG_NEWRULE, h.Flags|netlink.Create|netlink.Append
		rule.Bytes(unix.NFTA_RULE_USERDATA, comment)
		rule.Nested(unix.NFTA_RULE_EXPRESSIONS, func(list *netlink.AttributeEncoder) error {
			for _, e := range exprs {
				list.Do(netlink.Nested|unix.NFTA_LIST_ELEM, func() ([]byte, error) { return marshalWithFlags(family, e) })
			}
			return nil
		})
	}
	data, err := rule.Encode()
	return netlink.Message{Header: h, Data: append([]byte{family, unix.NFNETLINK_V0, 0, 0}, data...)}, err
}

// marshalWithFlags is like expr.Marshal, but keeps CsumFlags.
func marshalWithFlags(family byte, e expr.Any) ([]byte, error) {
	p, ok := e.(*expr.Payload)
	if !ok || p.CsumFlags == 0 || p.CsumType != expr.CsumTypeNone {
		return expr.Marshal(family, e)
	}
	out := netlink.NewAttributeEncoder()
	out.ByteOrder = binary.BigEndian
	out.String(unix.NFTA_EXPR_NAME, "payload")
	out.Nested(unix.NFTA_EXPR_DATA, func(data *netlink.AttributeEncoder) error {
		data.Uint32(unix.NFTA_PAYLOAD_SREG, p.SourceRegister)
		data.Uint32(unix.NFTA_PAYLOAD_BASE, uint32(p.Base))
		data.Uint32(unix.NFTA_PAYLOAD_OFFSET, p.Offset)
		data.Uint32(unix.NFTA_PAYLOAD_LEN, p.Len)
		data.Uint32(unix.NFTA_PAYLOAD_CSUM_FLAGS, p.CsumFlags)
		return nil
	})
	return out.Encode()
}
