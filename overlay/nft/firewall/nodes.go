package firewall

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/nftset"
	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
	"github.com/meshd/meshd/overlay/wellknown"
)

// NodesTable gives the mark of OpenTable to what other nodes send to the ports of this one, so that a firewall accepts these packets
// from them and from nobody else. It is a table of its own because a node needs it before it knows any network.
const NodesTable = "meshd_nodes"

const nodesPorts = "ports"

// NodePorts lists ports as firewalls write them, with spaces between them: "2377/tcp 4789/udp".
type NodePorts string

const (
	// PublicTCP and PublicUDP stand in place of the protocol for a port that is open for all addresses.
	PublicTCP, PublicUDP = "public", "public-udp"
	// FromVPN stands in place of a port for all that the gateway for devices has let pass.
	FromVPN = "vpn"
)

func nodesTable() *nftables.Table {
	return &nftables.Table{Name: NodesTable, Family: nftables.TableFamilyINet}
}

func nodesSet(v6 bool) *nftables.Set {
	if v6 {
		return &nftables.Set{Table: nodesTable(), Name: "nodes6", KeyType: nftables.TypeIP6Addr}
	}
	return &nftables.Set{Table: nodesTable(), Name: "nodes4", KeyType: nftables.TypeIPAddr}
}

// PutNodePorts replaces the rules in one transaction. The nodes stay.
func PutNodePorts(p NodePorts) error {
	// A node's address counts only on the device that leads to the node. Anybody can forge it on a public one.
	if putNodePorts(p, rule.ReversePath(expr.CmpOpNeq)) == nil {
		return nil
	}
	return putNodePorts(p, nil) // the kernel may lack the fib expression, or refuse it in this hook
}

func putNodePorts(p NodePorts, reversePath []expr.Any) error {
	return table.Change("table "+NodesTable, func(c *nftables.Conn) error {
		t := c.AddTable(nodesTable())
		mark, unmark := addMarkChains(c, t)
		ports := c.AddChain(&nftables.Chain{Name: nodesPorts, Table: t})
		for _, ch := range []*nftables.Chain{mark, unmark, ports} {
			c.FlushChain(ch)
		}
		for port := range strings.FieldsSeq(string(p)) {
			if port == FromVPN {
				table.AddRule(c, mark, string(p), rule.From(wellknown.VPNLink), setMark(openMark), rule.Accept())
				continue
			}
			text, network, _ := strings.Cut(port, "/")
			number, err := strconv.ParseUint(text, 10, 16)
			if err != nil {
				return fmt.Errorf("port %s: %w", port, err)
			}
			protocol := byte(unix.IPPROTO_UDP)
			if network == "tcp" || network == PublicTCP {
				protocol = unix.IPPROTO_TCP
			}
			if network == PublicTCP || network == PublicUDP {
				table.AddRule(c, mark, string(p), rule.PortOf(protocol, rule.DestinationPort, uint16(number)), setMark(openMark), rule.Accept())
				continue
			}
			table.AddRule(c, ports, string(p), rule.PortOf(protocol, rule.DestinationPort, uint16(number)), reversePath, setMark(openMark), rule.Accept())
		}
		for _, v6 := range []bool{false, true} {
			set := nodesSet(v6)
			if err := nftset.Create(c, set, nil); err != nil {
				return err
			}
			table.AddRule(c, mark, string(p), rule.IsFamily(v6), rule.IsIn(rule.Source.Load(v6), set.Name), rule.GoTo(nodesPorts))
		}
		table.AddRule(c, mark, string(p), rule.From(rule.WireGuardDevices), rule.GoTo(nodesPorts))
		table.AddRule(c, unmark, string(p), clearMark())
		return nil
	})
}

// DeleteNodePorts removes the table with its nodes. A missing table is no error.
func DeleteNodePorts() error { return table.Delete(NodesTable, nftables.TableFamilyINet) }

// PutNode opens the ports for an address.
func PutNode(a netip.Addr) error { return changeNode(a, (*nftables.Conn).SetAddElements) }

// DeleteNode reverts PutNode.
func DeleteNode(a netip.Addr) error { return changeNode(a, (*nftables.Conn).SetDeleteElements) }

func changeNode(a netip.Addr, do func(*nftables.Conn, *nftables.Set, []nftables.SetElement) error) error {
	return table.Change("nodes of table "+NodesTable, func(c *nftables.Conn) error {
		return do(c, nodesSet(a.Is6()), []nftables.SetElement{{Key: a.AsSlice()}})
	})
}

// NodesOf reads the table. there says that it exists. p is empty if the rules differ from what PutNodePorts creates.
func NodesOf() (p NodePorts, nodes []netip.Addr, there bool, err error) {
	found, err := table.Comments(NodesTable, table.INet, openFirst, openLast, nodesPorts)
	if found == nil {
		return "", nil, false, err
	}
	comments := slices.Concat(found...)
	const otherRules = 4 // beside one for each port
	if count := len(comments); len(slices.Compact(comments)) == 1 && count == len(strings.Fields(comments[0]))+otherRules {
		p = NodePorts(comments[0])
	}
	for _, v6 := range []bool{false, true} {
		list, _ := new(nftables.Conn).GetSetElements(nodesSet(v6)) // a missing set has no elements
		for _, e := range list {
			if a, ok := netip.AddrFromSlice(e.Key); ok {
				nodes = append(nodes, a)
			}
		}
	}
	return p, nodes, true, nil
}
