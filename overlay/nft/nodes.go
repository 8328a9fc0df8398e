package nft

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"golang.org/x/sys/unix"
)

// NodesTable gives the mark of OpenTable to what other nodes send to the ports of this one, so that a firewall accepts these packets
// from them and from nobody else. It is a table of its own because a node needs it before it knows any network.
const NodesTable = "meshd_nodes"

const (
	nodesPorts = "ports"
	// wireGuardDevices is link.WireGuardPrefix. Only nodes can send through these devices.
	wireGuardDevices = "mesh-wg"
)

// NodePorts lists ports as firewalls write them, with spaces between them: "2377/tcp 4789/udp".
type NodePorts string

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
	// fib saddr . iif oif != 0: a node's address counts only on the device that leads to the node. Anybody can forge it on a public one.
	reversePath := []expr.Any{
		&expr.Fib{Register: register, ResultOIF: true, FlagSADDR: true, FlagIIF: true},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: register, Data: binaryutil.NativeEndian.PutUint32(0)},
	}
	if putNodePorts(p, reversePath) == nil {
		return nil
	}
	return putNodePorts(p, nil) // the kernel may lack the fib expression, or refuse it in this hook
}

func putNodePorts(p NodePorts, reversePath []expr.Any) error {
	return change("table "+NodesTable, func(c *nftables.Conn) error {
		t := c.AddTable(nodesTable())
		mark, unmark := addMarkChains(c, t)
		ports := c.AddChain(&nftables.Chain{Name: nodesPorts, Table: t})
		for _, ch := range []*nftables.Chain{mark, unmark, ports} {
			c.FlushChain(ch)
		}
		add := func(ch *nftables.Chain, parts ...[]expr.Any) {
			c.AddRule(&nftables.Rule{Table: t, Chain: ch, Exprs: slices.Concat(parts...), UserData: userdata.AppendString(nil, userdata.TypeComment, string(p))})
		}
		toPorts := []expr.Any{&expr.Verdict{Kind: expr.VerdictGoto, Chain: nodesPorts}}
		for _, v6 := range []bool{false, true} {
			set := nodesSet(v6)
			if err := c.AddSet(set, nil); err != nil {
				return fmt.Errorf("nftables: set %s: %w", set.Name, err)
			}
			add(mark, isFamily(v6), fromNode(v6), toPorts)
		}
		add(mark, from(wireGuardDevices), toPorts)
		for port := range strings.FieldsSeq(string(p)) {
			text, network, _ := strings.Cut(port, "/")
			number, err := strconv.ParseUint(text, 10, 16)
			if err != nil {
				return fmt.Errorf("port %s: %w", port, err)
			}
			protocol := byte(unix.IPPROTO_UDP)
			if network == "tcp" {
				protocol = unix.IPPROTO_TCP
			}
			add(ports, portOf(protocol, destinationPort, uint16(number)), reversePath, setMark(openMark), accept())
		}
		add(unmark, clearMark())
		return nil
	})
}

// fromNode: ip saddr @nodes4; ip6 for IPv6.
func fromNode(v6 bool) []expr.Any {
	source := &expr.Payload{DestRegister: register, Base: expr.PayloadBaseNetworkHeader, Offset: source4, Len: net.IPv4len}
	if v6 {
		source.Offset, source.Len = source6, net.IPv6len
	}
	return []expr.Any{source, &expr.Lookup{SourceRegister: register, SetName: nodesSet(v6).Name}}
}

// DeleteNodePorts removes the table with its nodes. A missing table is no error.
func DeleteNodePorts() error {
	return change("table "+NodesTable, func(c *nftables.Conn) error {
		_, err := remove(c, NodesTable, nftables.TableFamilyINet)
		return err
	})
}

// PutNode opens the ports for an address.
func PutNode(a netip.Addr) error { return changeNode(a, (*nftables.Conn).SetAddElements) }

// DeleteNode reverts PutNode.
func DeleteNode(a netip.Addr) error { return changeNode(a, (*nftables.Conn).SetDeleteElements) }

func changeNode(a netip.Addr, do func(*nftables.Conn, *nftables.Set, []nftables.SetElement) error) error {
	return change("nodes of table "+NodesTable, func(c *nftables.Conn) error {
		return do(c, nodesSet(a.Is6()), []nftables.SetElement{{Key: a.AsSlice()}})
	})
}

// NodesOf reads the table. there says that it exists. p is empty if the rules differ from what PutNodePorts creates.
func NodesOf() (p NodePorts, nodes []netip.Addr, there bool, err error) {
	c, err := nftables.New()
	if err != nil {
		return "", nil, false, fmt.Errorf("nftables: %w", err)
	}
	t, err := find(c, NodesTable, nftables.TableFamilyINet)
	if err != nil || t == nil {
		return "", nil, false, err
	}
	var comments []string
	for _, name := range []string{openFirst, openLast, nodesPorts} {
		rules, _ := c.GetRules(t, &nftables.Chain{Name: name, Table: t}) // a missing chain has no rules
		for _, r := range rules {
			comments = append(comments, commentIn(r.UserData))
		}
	}
	const otherRules = 4 // beside one for each port
	if count := len(comments); len(slices.Compact(comments)) == 1 && count == len(strings.Fields(comments[0]))+otherRules {
		p = NodePorts(comments[0])
	}
	for _, v6 := range []bool{false, true} {
		list, _ := c.GetSetElements(nodesSet(v6)) // a missing set has no elements
		for _, e := range list {
			if a, ok := netip.AddrFromSlice(e.Key); ok {
				nodes = append(nodes, a)
			}
		}
	}
	return p, nodes, true, nil
}
