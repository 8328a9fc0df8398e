package bridge

import (
	"fmt"
	"strconv"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
)

// ArriveTable makes the kernel accept every frame from the tunnel as addressed to it. Nodes with eBPF do not
// put the tunnel device's MAC address into their frames. Its one chain is attached to the device. It is only for kernels
// that lack the tc action for this (overlay/object/arrive.go).
const ArriveTable = "meshd_arrive"

const (
	arriveChain = "ingress"
	packetHost  = 0 // PACKET_HOST of linux/if_packet.h
)

// PutArrive attaches the chain to the tunnel device, whose index is ifindex.
func PutArrive(ifindex int) error {
	return table.Put(ArriveTable, nftables.TableFamilyNetdev, func(c *nftables.Conn, t *nftables.Table) {
		chain := c.AddChain(&nftables.Chain{
			Name: arriveChain, Table: t, Type: nftables.ChainTypeFilter, Device: rule.TunnelDevice,
			Hooknum: nftables.ChainHookIngress, Priority: nftables.ChainPriorityFilter,
		})
		table.AddRule(c, chain, strconv.Itoa(ifindex), []expr.Any{ // meta pkttype set host
			&expr.Immediate{Register: rule.Register, Data: []byte{packetHost}},
			&expr.Meta{Key: expr.MetaKeyPKTTYPE, Register: rule.Register, SourceRegister: true},
		})
	})
}

// DeleteArrive removes the chain. A missing chain is no error.
func DeleteArrive() error { return table.Delete(ArriveTable, nftables.TableFamilyNetdev) }

// ArriveOf returns the index of the device that has the chain, or zero if there is none.
func ArriveOf() (int, error) {
	c := new(nftables.Conn)
	chains, err := c.ListChainsOfTableFamily(nftables.TableFamilyNetdev)
	if err != nil {
		return 0, fmt.Errorf("nftables: list chains: %w", err)
	}
	for _, ch := range chains {
		if ch.Table.Name != ArriveTable || ch.Hooknum == nil {
			continue
		}
		rules, _ := c.GetRules(ch.Table, ch)
		if len(rules) == 1 {
			comment := table.CommentIn(rules[0].UserData)
			index, _ := strconv.Atoi(comment) // zero for a rule of another program
			return index, nil
		}
	}
	return 0, nil
}
