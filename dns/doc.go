// Package dns is the DNS resolver for the containers of a node.
//
// The resolver listens on the addresses in State.Listen, such as the mesh network's gateway, which
// every node has. The source address of a query identifies the container, and so the zones that it
// sees. Set compiles the State into maps from names to resource records in wire form (tables.go)
// and replaces the old maps atomically, so each answer comes from a single State. A known name is
// answered without allocating memory (wire.go, answer.go). Under load, queries are received and
// answered in batches (batch_linux.go), for which clients take turns (backlog.go).
//
// Other names are forwarded to the upstreams in their order (exchange.go), to those that are down
// last (health.go), and over TCP if an answer was truncated. A client's own upstreams can be asked from its network namespace.
// Answers are cached for their TTL.
// Expired ones are used while no upstream answers (cache.go; RFC 2308, RFC 8767, RFC 9520). A client that has
// another resolver with names of its own gets these from there (next.go). A Gate may limit these names, and
// sees each answer first (gate.go).
//
// An Offload may answer queries that a client repeats, before they reach the sockets (offload.go). Package
// dns/ebpf does so in the kernel. It gets only answers from the tables that are the same for each such query, and
// Set clears them.
//
// If a name exists without the requested type, the answer is empty, never NXDOMAIN: musl gives up
// on a name when either the A or the AAAA query returns NXDOMAIN.
//
// | goroutine                    | owns                   | ends                                |
// |------------------------------|------------------------|-------------------------------------|
// | Run                          | the set of listeners   | with its ctx                        |
// | one per UDP socket           | the socket, its batch  | when its address is removed, or Run |
// | one per TCP address          | the listener           | when its address is removed, or Run |
// | one per TCP connection       | the connection         | when idle, or with its listener     |
// | one per forwarded UDP query  | the query              | with the answer, after at most 10 s |
// | one per attempt              | its socket             | with its query                      |
// | one per renewed cache entry  | its upstream query     | with the answer, after at most 10 s |
package dns
