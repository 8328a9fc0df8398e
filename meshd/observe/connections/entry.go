// Package connections records the connections that network policy has denied on a node, or has seen in audit mode.
//
// A [Recorder] keeps the entries and saves them to a file. Entries contain names instead of task addresses, so they outlive tasks and their
// number stays small. Managers merge the entries of other nodes into their own record; see meshd/features/policy/audit.
//
// Cluster backups do not contain the record.
package connections

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/meshd/meshd/overlay/policy"
)

// Reason says why policy does not allow a connection.
type Reason string

// The reasons.
const (
	BySource      Reason = "no rule in mesh.allow.to"
	ByDestination Reason = "no rule in mesh.allow.from"
	ByBoth        Reason = "no rule at either end"
	ByRestriction Reason = "restricted range"
	ByMetadata    Reason = "the cloud's metadata service"
	// ByChange is for refusals that the rules do not explain any more when the node reads them.
	ByChange Reason = "rules or addresses changed"
)

// Key identifies connections that are alike.
type Key struct {
	From, To policy.Peer
	Protocol policy.Protocol `json:",omitempty"`
	Port     uint16          `json:",omitempty"`
	// Lookup marks DNS queries for the name in To.
	Lookup  bool   `json:",omitempty"`
	Refused bool   `json:",omitempty"`
	Reason  Reason `json:",omitempty"`
	// Folded marks the sum of connections for which there was no room. It has no port, and an end may only have a kind.
	Folded bool `json:",omitempty"`
}

// Entry says when connections were seen. Only denied ones are counted.
type Entry struct {
	Key
	First, Last time.Time
	Count       uint64 `json:",omitempty"`
}

// Report is a part of a node's record, the latest entries first.
type Report struct {
	Entries []Entry
	// Now is the time of the node. Lost is when it last missed connections, or zero.
	Now, Lost time.Time
	// Truncated says that older entries were left out.
	Truncated bool `json:",omitempty"`
}

// Involves reports whether a service is one of the ends.
func (k Key) Involves(service string) bool {
	p := policy.Peer{Kind: policy.Service, Name: service}
	return k.From == p || k.To == p
}

// PortText describes the protocol and the port.
func (k Key) PortText() string {
	switch {
	case k.Lookup:
		return "lookup"
	case k.Folded:
		return "various"
	case k.Protocol == policy.TCP:
		return fmt.Sprintf("%d/tcp", k.Port)
	case k.Protocol == policy.UDP:
		return fmt.Sprintf("%d/udp", k.Port)
	case k.Protocol == policy.ICMP:
		return "icmp"
	}
	return fmt.Sprintf("protocol %d", k.Protocol)
}

// PeerText describes an end of an entry.
func PeerText(p policy.Peer) string {
	others := map[policy.Kind]string{
		policy.Service: "other services", policy.Container: "other containers", policy.Name: "other names", policy.Range: "other addresses",
		policy.Device: "other devices",
	}
	if p == (policy.Peer{Kind: p.Kind}) {
		return cmp.Or(others[p.Kind], string(p.Kind))
	}
	return p.String()
}

// VerdictText describes what has happened to a connection that no rule allows.
func VerdictText(refused bool) string {
	if refused {
		return "refused"
	}
	return "audited"
}

// maxText limits each text in a key, in bytes. DNS names are shorter unless they need escapes.
const maxText = 255

// Bounded reports whether a key from another node has a reason and a size that a Recorder can produce.
func (k Key) Bounded() bool {
	known := slices.Contains([]Reason{"", BySource, ByDestination, ByBoth, ByRestriction, ByMetadata, ByChange}, k.Reason)
	return known && max(len(k.From.Name), len(k.From.Kind), len(k.To.Name), len(k.To.Kind)) <= maxText
}
