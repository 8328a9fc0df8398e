// Package nftbatch sends nftables transactions with attributes that the library github.com/google/nftables lacks or encodes wrongly.
//
// The library (v0.3.0) writes the direction of a ct expression with four bytes instead of one. The kernel then logs a warning for each
// expression, and reads only the first byte. No release has the fix yet (https://github.com/google/nftables/pull/317). Call [Flush] instead
// of the library's method to avoid this.
//
// Use [CtAddress] and [MapTypes] in rules that nft(8) must be able to load again after it has listed them.
package nftbatch

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// bufferSize is the size of socket buffers, in bytes. It leaves room for tens of thousands of rules, and for the kernel's answers.
const bufferSize = 256 << 20

// SetBuffers makes room in a socket for large transactions. The default is too small for the answers to about a hundred rules.
func SetBuffers(c *netlink.Conn) error {
	return errors.Join(c.SetWriteBuffer(bufferSize), c.SetReadBuffer(bufferSize))
}

// Flush commits the changes in c, like c.Flush. c must be neither lasting nor have socket options. types declares maps that c creates.
func Flush(c *nftables.Conn, types ...MapTypes) error {
	var batch []netlink.Message
	c.TestDial = func(sent []netlink.Message) ([]netlink.Message, error) { // the library has no other way to get at its messages
		batch = append(batch, sent...)
		return nil, nil
	}
	err := c.Flush()
	c.TestDial = nil
	if err != nil || len(batch) == 0 {
		return err
	}
	for _, t := range types {
		for i := range batch {
			if err := t.declare(&batch[i]); err != nil {
				return err
			}
		}
	}
	return Commit(c.NetNS, batch[1:len(batch)-1]) // without the beginning and the end of the batch
}

// Commit sends requests as one transaction, and returns the first error of the kernel. netns is the file descriptor of a network
// namespace, or zero for that of the calling thread.
func Commit(netns int, requests []netlink.Message) error {
	c, err := netlink.Dial(unix.NETLINK_NETFILTER, &netlink.Config{NetNS: netns})
	if err != nil {
		return err
	}
	defer c.Close()
	if err := SetBuffers(c); err != nil {
		return err
	}
	batch := []netlink.Message{frame(unix.NFNL_MSG_BATCH_BEGIN)}
	for _, m := range requests {
		if m.Header.Type == unix.NFNL_SUBSYS_NFTABLES<<8|unix.NFT_MSG_NEWRULE {
			correct(m.Data[headerSize:])
		}
		flags := m.Header.Flags&^netlink.Echo | netlink.Acknowledge // each request gets exactly one answer
		batch = append(batch, netlink.Message{Header: netlink.Header{Type: m.Header.Type, Flags: flags}, Data: m.Data})
	}
	_, err = c.SendMessages(append(batch, frame(unix.NFNL_MSG_BATCH_END)))
	for i := 0; i < len(requests) && err == nil; i++ {
		_, err = c.Receive()
	}
	return err
}

// headerSize is the size of struct nfgenmsg, which precedes the attributes.
const headerSize = 4

func frame(kind netlink.HeaderType) netlink.Message {
	return netlink.Message{
		Header: netlink.Header{Type: kind, Flags: netlink.Request},
		Data:   []byte{0, unix.NFNETLINK_V0, 0, unix.NFNL_SUBSYS_NFTABLES},
	}
}

// CtAddress returns "ct original ip saddr", or the like for another direction, expr.CtKeyDST or IPv6. The keys of the library do not name
// the IP version, so nft would list something that it cannot load. Only Flush and Commit can send the expression.
func CtAddress(direction uint32, key expr.CtKey, v6 bool, register uint32) *expr.Ct {
	versioned := uint32(unix.NFT_CT_SRC_IP)
	if v6 {
		versioned = unix.NFT_CT_SRC_IP6
	}
	if key == expr.CtKeyDST {
		versioned++
	}
	// The library omits the direction of keys that it does not know. So the real key travels in a spare byte of the direction.
	return &expr.Ct{Key: key, Direction: versioned<<8 | direction, Register: register}
}

// CsumOnlyFlags is the checksum type for a change that needs CsumFlags, in a header without a checksum of its own such as that of IPv6.
// With expr.CsumTypeNone the library omits the flags, which leaves the checksums of UDP, TCP and ICMPv6 wrong. Only Flush and Commit can
// send this type.
const CsumOnlyFlags expr.PayloadCsumType = 0xff

// correct corrects the expressions of a rule in place.
func correct(rule []byte) {
	for _, e := range attributes(valueOf(rule, unix.NFTA_RULE_EXPRESSIONS), unix.NFTA_LIST_ELEM) {
		e = e[unix.SizeofNlAttr:]
		data := valueOf(e, unix.NFTA_EXPR_DATA)
		switch string(valueOf(e, unix.NFTA_EXPR_NAME)) {
		case "ct\x00":
			shortenDirection(data)
		case "payload\x00":
			kind := valueOf(data, unix.NFTA_PAYLOAD_CSUM_TYPE)
			if kind != nil && binary.BigEndian.Uint32(kind) == uint32(CsumOnlyFlags) {
				binary.BigEndian.PutUint32(kind, uint32(expr.CsumTypeNone))
			}
		}
	}
}

// shortenDirection corrects the data of a ct expression. The three spare bytes become padding.
func shortenDirection(data []byte) {
	for _, a := range attributes(data, unix.NFTA_CT_DIRECTION) {
		value := a[unix.SizeofNlAttr:]
		binary.NativeEndian.PutUint16(a, unix.SizeofNlAttr+1)
		slices.Reverse(value) // it was in network byte order

		if key := value[1]; key != 0 { // see CtAddress
			binary.BigEndian.PutUint32(valueOf(data, unix.NFTA_CT_KEY), uint32(key))
		}
	}
}

// attributes returns the attributes of a type, with their headers. Unlike the decoder of package netlink, it does not copy them.
func attributes(data []byte, kind uint16) (found [][]byte) {
	for len(data) >= unix.SizeofNlAttr {
		size := int(binary.NativeEndian.Uint16(data))
		if size < unix.SizeofNlAttr || size > len(data) {
			break
		}
		if binary.NativeEndian.Uint16(data[2:])&^unix.NLA_F_NESTED == kind {
			found = append(found, data[:size])
		}
		data = data[min(len(data), (size+unix.NLA_ALIGNTO-1)&^(unix.NLA_ALIGNTO-1)):]
	}
	return found
}

// valueOf returns the value of the first attribute of a type, or nil if there is none.
func valueOf(data []byte, kind uint16) []byte {
	if found := attributes(data, kind); len(found) > 0 {
		return found[0][unix.SizeofNlAttr:]
	}
	return nil
}
