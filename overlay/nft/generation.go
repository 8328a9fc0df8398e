package nft

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// errLegacy means that iptables-legacy has rules, whose changes nftables does not count.
var errLegacy = errors.New("iptables-legacy has rules")

// Generation returns a number that changes with the rules in this network namespace. As long as it stays the same,
// nothing has to be read again. It costs one request, while a host can have many rules. It returns an error if the
// number does not cover all rules.
func Generation() (uint32, error) {
	if err := eachLegacyTable(func(legacyTool) error { return errLegacy }); err != nil {
		return 0, err
	}
	return generation()
}

// generation returns the number of the last transaction of nftables. It is never zero.
func generation() (uint32, error) {
	c, err := netlink.Dial(unix.NETLINK_NETFILTER, nil)
	if err != nil {
		return 0, fmt.Errorf("nftables: %w", err)
	}
	defer c.Close()
	const header = 4 // struct nfgenmsg
	answers, err := c.Execute(netlink.Message{
		Header: netlink.Header{Type: unix.NFNL_SUBSYS_NFTABLES<<8 | unix.NFT_MSG_GETGEN, Flags: netlink.Request},
		Data:   make([]byte, header),
	})
	if err != nil {
		return 0, fmt.Errorf("nftables: read the generation: %w", err)
	}
	for _, m := range answers {
		if len(m.Data) < header {
			continue
		}
		attributes, err := netlink.NewAttributeDecoder(m.Data[header:])
		if err != nil {
			return 0, fmt.Errorf("nftables: read the generation: %w", err)
		}
		attributes.ByteOrder = binary.BigEndian
		for attributes.Next() {
			if attributes.Type() == unix.NFTA_GEN_ID {
				return attributes.Uint32(), attributes.Err()
			}
		}
	}
	return 0, errors.New("nftables: the kernel returned no generation")
}
