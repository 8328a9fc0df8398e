/* SPDX-License-Identifier: GPL-2.0 */
/*
 * A cache of pairs for each processor. With it, packets that no rule concerns need no lookup in a hash table, and neither does the
 * decision about a connection that is like the one before. Within a generation nothing that was allowed becomes forbidden.
 */
#ifndef MESH_POLICY_PAIRS_H
#define MESH_POLICY_PAIRS_H

#include "rules.h"

#define PAIRS 1024

struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, PAIRS);
	__type(key, __u32);
	__type(value, struct pair);
} pairs SEC(".maps");

/* place_of returns the place of a connection's pair, which may have another pair. */
static __always_inline struct pair *place_of(const struct flow_key *k)
{
	__u32 place = mixed(mixed(0, bpf_ntohl(k->src.w[3])), bpf_ntohl(k->dst.w[3])) % PAIRS;

	return bpf_map_lookup_elem(&pairs, &place);
}

static __always_inline int is_pair_of(const struct pair *pair, const struct flow_key *k)
{
	return pair->state == state && pair->vni == k->vni && same_addr(&pair->near, &k->src) && same_addr(&pair->far, &k->dst);
}

static __always_inline int is_plain(const struct pair *pair, const struct flow_key *k)
{
	return pair && pair->flags & PAIR_PLAIN && is_pair_of(pair, k);
}

/* refresh makes a place have the pair of a connection, under the current state. */
__noinline int refresh(struct pair *pair, const struct flow_key *k)
{
	if (!pair || !k || is_pair_of(pair, k))
		return 0;
	*pair = (struct pair){ .state = state, .near = k->src, .far = k->dst, .vni = k->vni };
	pair->flags = flags_of(pair);
	return 0;
}

/* allows reports whether the connection k may be opened by its far end (inbound), or by the container. */
static __always_inline int allows(struct pair *pair, const struct flow_key *k, int inbound)
{
	__u32 protocol = k->proto == IPPROTO_ICMPV6 ? IPPROTO_ICMP : k->proto;
	__u32 request = REQUEST(inbound, protocol, inbound ? k->sport : k->dport);

	if (pair->allowed != request && !decide(pair, request))
		return 0;
	pair->allowed = request;
	return 1;
}

#endif
