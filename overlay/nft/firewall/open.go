package firewall

import (
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
	"github.com/meshd/meshd/overlay/wellknown"
)

// OpenTable marks packets to and from the node that containers and clients of published ports need, before other
// programs' rules decide about them, and removes the mark afterwards. A firewall can then accept them with one
// rule that names no ports, see PutOpening.
const OpenTable = "meshd_open"

// Open says which packets OpenTable marks.
type Open struct {
	// Resolver is the port that containers' queries come to.
	Resolver uint16
	// Published says that first packets to published ports are marked as well, see PutAdmit.
	Published bool
	// Answers says that the resolver's answers are marked as well. Connection tracking does not see them, so a firewall cannot
	// accept them as established.
	Answers bool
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
		if !o.Answers {
			return nil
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
	if comment != o.comment() || rules != o.rules() {
		o = Open{}
	}
	return o, there, err
}
