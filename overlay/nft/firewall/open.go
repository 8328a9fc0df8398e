package firewall

import (
	"fmt"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/nftset"
	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/overlay/wellknown"
)

// OpenTable marks packets to and from the node that containers need, before other
// programs' rules decide about them, and removes the mark afterwards. A firewall can then accept them with one
// rule that names no ports, see PutOpening.
const OpenTable = "meshd_open"

// Open says which packets OpenTable marks.
type Open struct {
	// Resolver is the port that containers' queries come to.
	Resolver uint16
	// Published says that first packets to published ports are marked as well, see PutAdmit.
	Published bool
	// Exempt selects some published ports in the same way.
	Exempt Exempt
	// Answers says that the resolver's answers are marked as well. Connection tracking does not see them, so a firewall cannot
	// accept them as established.
	Answers bool
}

// Exempt is the sorted keys of the set exemptSet, one after the other.
type Exempt string

// ExemptPorts returns the value for some ranges of TCP and UDP ports.
func ExemptPorts(ranges []policy.Ports) Exempt {
	var keys []byte
	for _, r := range policy.JoinPorts(slices.Clone(ranges)) {
		for port := int(r.First); port <= int(r.Last); port++ {
			keys = append(keys, byte(r.Protocol), 0, 0, 0, byte(port>>8), byte(port), 0, 0)
		}
	}
	return Exempt(keys)
}

// String returns the number of ports.
func (e Exempt) String() string { return fmt.Sprint(len(e)/int(exemptSet().KeyType.Bytes), " ports") }

func exemptSet() *nftables.Set {
	return &nftables.Set{
		Table: &nftables.Table{Name: OpenTable, Family: table.INet}, Name: "exempt",
		KeyType: nftables.MustConcatSetType(nftables.TypeInetProto, nftables.TypeInetService), Concatenation: true,
	}
}

// addExempt fills the set, and adds the rule that marks packets for its ports.
func (w *marksWriter) addExempt(in *nftables.Chain, e Exempt) error {
	set := exemptSet()
	// The kernel would refuse to declare it again if nft has loaded it from a file, since that uses other flags.
	if _, missing := new(nftables.Conn).GetSetByName(set.Table, set.Name); missing != nil {
		if err := nftset.Create(w.conn, set, nil); err != nil {
			return err
		}
	}
	w.conn.FlushSet(set)
	if e == "" {
		return nil
	}
	var elements []nftables.SetElement
	for key := range slices.Chunk([]byte(e), int(set.KeyType.Bytes)) {
		elements = append(elements, nftables.SetElement{Key: key})
	}
	port := rule.Transport(rule.DestinationPort, 2)
	port.DestRegister = rule.Register + 1
	w.add(in, toAdmit(), []expr.Any{
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: rule.Register}, port, &expr.Lookup{SourceRegister: rule.Register, SetName: set.Name},
	}, setMark(openMark))
	return nftset.Add(w.conn, set, elements)
}

func readExempt() Exempt {
	list, _ := new(nftables.Conn).GetSetElements(exemptSet()) // a missing set has no elements
	keys := make([]string, len(list))
	for i, e := range list {
		keys[i] = string(e.Key)
	}
	slices.Sort(keys)
	return Exempt(strings.Join(slices.Compact(keys), ""))
}

// openComment ends in a number that changes whenever the rules do, so that those of another version are replaced.
const openComment = "%d %t %t 3"

func (o Open) comment() string { return fmt.Sprintf(openComment, o.Resolver, o.Published, o.Answers) }

// PutOpen replaces the table's rules.
func PutOpen(o Open) error {
	protocols := []byte{unix.IPPROTO_UDP, unix.IPPROTO_TCP}
	return putMarks(OpenTable, o.comment(), func(w *marksWriter) error {
		in := w.incoming()
		for _, protocol := range protocols {
			w.add(in, rule.From(rule.HostDevices), rule.PortOf(protocol, rule.DestinationPort, o.Resolver), setMark(openMark))
		}
		if o.Published {
			w.add(in, toAdmit(), setMark(openMark))
		}
		if err := w.addExempt(in, o.Exempt); err != nil || !o.Answers {
			return err
		}
		out := w.outgoing()
		for _, protocol := range protocols { // nft.Table has changed the port by then
			w.add(out, rule.To(rule.HostDevices), rule.PortOf(protocol, rule.SourcePort, wellknown.DNSPort), setMark(openMark))
		}
		return nil
	})
}

// rules returns the number of rules that PutOpen creates.
func (o Open) rules() int {
	n := 3
	if o.Published {
		n++
	}
	if o.Exempt != "" {
		n++
	}
	if o.Answers {
		n += 3
	}
	return n
}

// DeleteOpen removes the table. A missing table is no error.
func DeleteOpen() error { return table.Delete(OpenTable, table.INet) }

// OpenOf returns the configuration of the table. there says that the table exists. o is zero if the rules
// differ from what PutOpen creates.
func OpenOf() (o Open, there bool, err error) {
	comment, rules, there, err := readMarks(OpenTable)
	_, _ = fmt.Sscanf(comment, openComment, &o.Resolver, &o.Published, &o.Answers) // compared below
	if there {
		o.Exempt = readExempt()
	}
	if comment != o.comment() || rules != o.rules() {
		o = Open{}
	}
	return o, there, err
}
