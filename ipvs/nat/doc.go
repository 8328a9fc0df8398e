// Package nat balances with network address translation of nftables, on nodes without eBPF. A map dispatches the first packet
// of a connection to the chain of its service. The rule there takes a backend from another map, at random, round-robin,
// or by a hash of the client's address. Connection tracking translates all further packets. So the cost of a connection does not depend on the
// number of services. All services share the maps, because the kernel searches all sets of a table for each set that it creates.
//
//	table.go      the rules of a State; pure
//	exprs.go      rules and maps in the kernel's format
//	balancer.go   Set, which replaces all rules in one transaction
//	entry.go      closes the ports of containers that are not published to other nodes
//	detour.go     routes connections of this node that another node sends back to a task here
//	conntrack.go  removes connections to removed backends, and misdirected UDP flows, from connection tracking
//	move.go       hands connections over to another entry node
//
// # Limits compared to eBPF
//
//   - There are no counters for services, and no list of connections.
//   - LeastConn and Random2 choose at random.
//   - Affinity and Maglev use the client's address. Clients may get another backend when backends are added or removed.
//   - Answers always return through the entry node (no direct server return).
//   - Failing backends are not detected, so none is ejected.
//   - Published ports do not answer on 127.0.0.1.
//   - The host's rules for forwarding (FORWARD) apply to published ports, not those for its own ports (INPUT).
//   - Idle connections end with their entry in connection tracking, after nf_conntrack_tcp_timeout_established: five days by default.
package nat
