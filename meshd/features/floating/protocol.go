package floating

import (
	"strings"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/floating"
)

// PathAddresses takes an AddressReport. In its tunnel, a node responds to a GET of this path with one.
const PathAddresses = "/v1/addresses"

const (
	// maxAddressStatuses leaves room for addresses that were removed and that the node still has.
	maxAddressStatuses = 2 * floating.MaxAddresses
	// maxAddressText limits each text of a status, in bytes.
	maxAddressText = 400
)

// AddressReport is what the sender says about the floating addresses. A node sends it in each session, and after each change.
type AddressReport struct {
	Statuses []floating.Status
}

// Of returns the report as managers use it from a node: with bounded, printable texts on one line, and with a claim only where the node
// itself holds the address. So a move changes the reports of two nodes only.
func (r AddressReport) Of(nodeID string) (out AddressReport) {
	line := func(s string) string {
		return protocol.Truncate(protocol.Printable(strings.Join(strings.Fields(protocol.Truncate(s, maxAddressText)), " ")), maxAddressText)
	}
	for _, s := range r.Statuses[:min(len(r.Statuses), maxAddressStatuses)] {
		if !s.Holds || s.Claim.Node != nodeID {
			s.Claim, s.Reason = floating.Ownership{}, ""
		}
		s.Reason, s.Problem = line(s.Reason), line(s.Problem)
		out.Statuses = append(out.Statuses, s)
	}
	return out
}
