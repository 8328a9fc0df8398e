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
// from them and from nobody else. It can also mark what this node sends to their ports. It is a table of its own because a node needs it
// before it knows any network.
const NodesTable = "meshd_nodes"

// The chains for packets from and to other nodes.
const portsIn, portsOut = "ports", "ports_out"

// NodePorts lists ports as firewalls write them, with spaces between them: "2377/tcp 4789/udp".
type NodePorts string

const (
	// PublicTCP and PublicUDP stand in place of the protocol for a port that is open for all addresses.
	PublicTCP, PublicUDP = "public", "public-udp"
	// FromVPN stands in place of a port for all that the gateway for devices has let pass.
	FromVPN = "vpn"
	// ToNodes stands in place of a port, and says that packets to other nodes are marked as well.
	ToNodes = "out"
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

// PutNodePorts replaces the rules. The nodes stay.
func PutNodePorts(p NodePorts) error {
	// A node's address counts only on the device that leads to the node. Anybody can forge it on a public one.
	if putNodePorts(p, rule.ReversePath(expr.CmpOpNeq)) == nil {
		return nil
	}
	return putNodePorts(p, nil) // the kernel may lack the fib expression, or refuse it in this hook
}

func putNodePorts(p NodePorts, reversePath []expr.Any) error {
	rules, err := p.rules(reversePath)
	if err != nil {
		return err
	}
	return putMarks(NodesTable, string(p), func(w *marksWriter) error {
		for _, v6 := range []bool{false, true} {
			if err := nftset.Create(w.conn, nodesSet(v6), nil); err != nil {
				return err
			}
		}
		chains := []*nftables.Chain{w.chain(portsIn), w.incoming()}
		if p.toNodes() {
			chains = append(chains, w.chain(portsOut), w.outgoing())
		}
		for _, ch := range chains {
			for _, exprs := range rules[ch.Name] {
				w.add(ch, exprs)
			}
		}
		return nil
	})
}

func (p NodePorts) toNodes() bool { return slices.Contains(strings.Fields(string(p)), ToNodes) }

// rules returns the rules that mark packets, by chain. It includes those for packets to other nodes, also without ToNodes.
func (p NodePorts) rules(reversePath []expr.Any) (map[string][][]expr.Any, error) {
	out := map[string][][]expr.Any{}
	add := func(chain string, parts ...[]expr.Any) { out[chain] = append(out[chain], slices.Concat(parts...)) }
	pass := append(setMark(openMark), rule.Accept()...)
	for port := range strings.FieldsSeq(string(p)) {
		if port == FromVPN {
			add(markIn, rule.From(wellknown.VPNLink), pass)
		}
		if port == FromVPN || port == ToNodes {
			continue
		}
		text, network, _ := strings.Cut(port, "/")
		number, err := strconv.ParseUint(text, 10, 16)
		if err != nil {
			return nil, fmt.Errorf("port %s: %w", port, err)
		}
		protocol := byte(unix.IPPROTO_UDP)
		if network == "tcp" || network == PublicTCP {
			protocol = unix.IPPROTO_TCP
		}
		toPort := rule.PortOf(protocol, rule.DestinationPort, uint16(number))
		if network == PublicTCP || network == PublicUDP {
			add(markIn, toPort, pass)
			continue
		}
		add(portsIn, toPort, reversePath, pass)
		add(portsOut, toPort, pass)
		if protocol == unix.IPPROTO_UDP { // a peer may have another port for WireGuard
			add(portsOut, rule.UDPPort(rule.SourcePort, uint16(number)), pass)
		}
	}
	for _, v6 := range []bool{false, true} {
		add(markIn, rule.IsFamily(v6), rule.IsIn(rule.Source.Load(v6), nodesSet(v6).Name), rule.GoTo(portsIn))
		add(markOut, rule.IsFamily(v6), rule.IsIn(rule.Destination.Load(v6), nodesSet(v6).Name), rule.GoTo(portsOut))
	}
	// nft.InsideTable limits the ports. During a key rotation, these packets may arrive on another device than that of their route.
	add(markIn, rule.From(rule.WireGuardDevices), rule.Inside(wellknown.InsidePrefix(), rule.Destination), pass)
	add(markIn, rule.From(rule.WireGuardDevices), rule.GoTo(portsIn))
	add(markOut, rule.To(rule.WireGuardDevices), rule.GoTo(portsOut))
	return out, nil
}

// count returns the number of rules that PutNodePorts creates, including those that remove the mark.
func (p NodePorts) count() int {
	rules, _ := p.rules(nil) // invalid ports have no rules
	n := len(rules[markIn]) + len(rules[portsIn]) + 1
	if p.toNodes() {
		n += len(rules[markOut]) + len(rules[portsOut]) + 1
	}
	return n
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
	comment, rules, there, err := readMarks(NodesTable, portsIn, portsOut)
	if !there {
		return "", nil, false, err
	}
	if rules == NodePorts(comment).count() {
		p = NodePorts(comment)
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
