package nftbatch

import (
	"slices"

	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/userdata"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// MapTypes declares the types of a new map by expressions, as "typeof KEY : VALUE" does in nft(8). Plain numbers have no named type, so
// nft cannot load a saved map with such keys otherwise. The kernel only stores the declaration, and the library cannot write it.
type MapTypes struct {
	// Map is the name of the map.
	Map string
	// Key is an expression in the host's byte order.
	Key, Value Typeof
}

// Typeof is an expression in the encoding of nft's src/mnl.c.
type Typeof []byte

// The expressions, as numbered by enum expr_types of nft's include/expression.h.
const exprPayload, exprConcat, exprNumgen = 7, 13, 23

// The protocols and their fields, as numbered by nft's include/proto.h.
const (
	protoTH, fieldTHDport   = 11, 2
	protoIP, fieldIPDaddr   = 12, 12
	protoIP6, fieldIP6Daddr = 13, 9
)

// Number returns "numgen random mod 2", which stands for any number of 32 bits.
func Number() Typeof { return typeof(exprNumgen, number(unix.NFT_NG_RANDOM), number(2), number(0)) }

// Address returns "ip daddr", or "ip6 daddr".
func Address(v6 bool) Typeof {
	if v6 {
		return typeof(exprPayload, number(protoIP6), number(fieldIP6Daddr))
	}
	return typeof(exprPayload, number(protoIP), number(fieldIPDaddr))
}

// AddressAndPort returns "ip daddr . th dport", or the same with ip6.
func AddressAndPort(v6 bool) Typeof {
	return typeof(exprConcat, Address(v6), typeof(exprPayload, number(protoTH), number(fieldTHDport)))
}

func typeof(kind uint32, fields ...[]byte) Typeof { return numbered(number(kind), numbered(fields...)) }

// numbered encodes values as user data, each with its index as its type.
func numbered(values ...[]byte) (out []byte) {
	for i, v := range values {
		out = userdata.Append(out, userdata.Type(i), v)
	}
	return out
}

func number(n uint32) []byte { return binaryutil.NativeEndian.PutUint32(n) }

// declare adds the types to a request if that creates the map. They replace the library's user data.
func (t MapTypes) declare(m *netlink.Message) error {
	const hostOrder, networkOrder = 1, 2
	if m.Header.Type != unix.NFNL_SUBSYS_NFTABLES<<8|unix.NFT_MSG_NEWSET {
		return nil
	}
	list, err := netlink.UnmarshalAttributes(m.Data[headerSize:])
	if err != nil || string(valueOf(m.Data[headerSize:], unix.NFTA_SET_NAME)) != t.Map+"\x00" {
		return err
	}
	data := userdata.Append(nil, userdata.NFTNL_UDATA_SET_KEYBYTEORDER, number(hostOrder))
	data = userdata.Append(data, userdata.NFTNL_UDATA_SET_DATABYTEORDER, number(networkOrder))
	data = userdata.Append(data, userdata.NFTNL_UDATA_SET_KEY_TYPEOF, t.Key)
	data = userdata.Append(data, userdata.NFTNL_UDATA_SET_DATA_TYPEOF, t.Value)
	list = slices.DeleteFunc(list, func(a netlink.Attribute) bool { return a.Type == unix.NFTA_SET_USERDATA })
	encoded, err := netlink.MarshalAttributes(append(list, netlink.Attribute{Type: unix.NFTA_SET_USERDATA, Data: data}))
	m.Data = slices.Concat(m.Data[:headerSize], encoded)
	return err
}
