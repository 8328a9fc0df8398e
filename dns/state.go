package dns

import (
	"net/netip"
	"slices"
	"time"
)

// State is everything that the resolver answers from. Its maps must not be modified after Set,
// because Set does not compile a map again that it has seen before.
type State struct {
	// Listen lists the addresses to answer on, over UDP and TCP. The machine may get them later.
	// The list may change while the resolver runs.
	Listen []netip.AddrPort
	// Zones holds the names of each network, by network ID.
	Zones map[string]Zone
	// Clients maps the source address of a container to what it may see. Queries from other
	// addresses are refused.
	Clients map[netip.Addr]Client
	// Ours lists address ranges whose reverse lookups are never forwarded, because no upstream
	// knows these addresses (RFC 6303).
	Ours []netip.Prefix
	// Upstreams answer names that are in no zone, e.g. 192.0.2.53:53.
	Upstreams []netip.AddrPort
	// UpstreamOptions apply to Upstreams. The upstreams of a client are queried with the
	// defaults.
	UpstreamOptions UpstreamOptions
}

// Client describes a container that may send queries.
type Client struct {
	// Own lists zones that are searched before Zones. A name found there is not looked up in
	// Zones, even if it has no address.
	Own []string
	// Zones lists the zones to search, in this order.
	Zones []string
	// Names are visible to this client only: its own host name and its extra hosts.
	Names map[string][]netip.Addr
	// Upstreams replaces State.Upstreams if it is not empty.
	Upstreams []netip.AddrPort
	// Inside lists those of Upstreams that are asked from the client's network namespace (Server.SetInside), so that its own routes
	// and firewall apply.
	Inside []netip.AddrPort `json:",omitempty"`
	// Decline leaves names that are in no zone to the client's next resolver, which knows other
	// names. The server asks that one if it can (Server.SetNext), and refuses the query otherwise.
	Decline bool
	// Isolated answers names that are in no zone with SERVFAIL. No upstream is queried, because a
	// query could carry data out of the network. Decline takes precedence.
	Isolated bool
	// Private is a suffix such as ".internal". Names with it that are in no zone do not exist.
	Private string `json:",omitempty"`
}

// Zone maps names to addresses on one network.
type Zone struct {
	// Names are in lower case and relative: "web", "tasks.web", "web.1.x2k...", "_http._tcp.web".
	Names map[string]Name
	// Reverse maps an address to the name in its PTR record, without a trailing dot.
	Reverse map[netip.Addr]string
	// Network is the name of the network. "web.<Network>" gets the same answer as "web".
	Network string
}

// Name holds the records of one name. Each kind of record is a list.
type Name struct {
	Addrs []netip.Addr
	// Targets are the answers to SRV queries (RFC 2782).
	Targets []Target
	// TTL is rounded down to whole seconds. Zero means Config.TTL.
	TTL time.Duration
	// Fallback names are used only if no other network has the name, with or without a network
	// suffix: "web.front" is first service web on network front.
	Fallback bool
}

// sameRecords reports whether two names have equal lists of every kind. A test checks that it misses none.
func (n Name) sameRecords(other Name) bool {
	return slices.Equal(n.Addrs, other.Addrs) && slices.Equal(n.Targets, other.Targets)
}

// onlyAddrs reports whether the name has no records other than addresses.
func (n Name) onlyAddrs() bool { return n.sameRecords(Name{Addrs: n.Addrs}) }

// NotKept is the value of Name.TTL for answers that must not be cached (TTL 0).
const NotKept time.Duration = -1

// Target is the target of an SRV record.
type Target struct {
	// Name is a name of the same zone. The record contains "<Name>.<Network>".
	Name string
	Port uint16
}
