// Package ipam allocates addresses and subnets. It keeps its state in memory and does no I/O. The caller keeps
// that state consistent with what is stored.
//
// A Subnet allocates addresses from one prefix, and a Pools allocates prefixes from one or more pools. Both
// allocate round-robin, so that a released address or subnet is reused as late as possible. A stale neighbour
// entry, DNS answer or client then points to an unused address instead of an unrelated container.
//
// Allocations are recorded in a sparse bitmap (64 addresses per word), so that a /8 or an IPv6 /64 takes memory
// only for the addresses in use.
//
// Neither type is safe for concurrent use.
package ipam
