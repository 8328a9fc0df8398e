// Package ebpf answers repeated DNS queries from containers in the kernel, at the point where the container's packet arrives. That
// costs a fraction of waking the resolver.
//
// The overlay's guard calls the program (bpf/answer.c). The program does not interpret DNS. Package dns builds each response and
// decides whether it can be cached. Answers stores it, keyed by the whole query, so it matches only queries that are identical
// apart from the message ID.
//
// Answers belong to a generation. Clear starts a new one, which invalidates all earlier answers even while they are still in the
// map.
//
// Nothing is pinned, so the kernel stops answering when this process ends.
package ebpf
