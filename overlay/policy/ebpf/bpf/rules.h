/* SPDX-License-Identifier: GPL-2.0 */
/*
 * The rules, and the decision about a new connection, as in policy.Decide. ../layout.go has the same structures.
 *
 * Each map exists twice. meshd changes the bank that is not in use, and then begins a new generation, so a state applies as a whole.
 */
#ifndef MESH_POLICY_RULES_H
#define MESH_POLICY_RULES_H

#include "../../../datapath/bpf/stage/packet.h"

/* The generation in the upper half, and the VNI of the ingress network in the lower one. */
volatile __u64 state;

#define BANK(state) ((state) >> 32 & 1)
#define INGRESS(state) ((__u32)(state))

/* The identity of one direction of a workload's policy. */
struct side {
	__u32 w[2];
};

/* A peer is a struct mesh_addr: a hash of its name, one of these numbers, or in a grant an address. */
#define PEER_ANY 1
#define PEER_NODE 2
#define PEER_OUTSIDE 3

#define OWNER_FROM_CLOSED 1
#define OWNER_TO_CLOSED 2
#define OWNER_AUDIT 4
#define OWNER_LOCAL 8
#define OWNER_NODE 16
#define OWNER_GATEWAY 32
#define OWNER_POLICY (OWNER_FROM_CLOSED | OWNER_TO_CLOSED | OWNER_AUDIT)

struct owner_key {
	__u32 vni;
	struct mesh_addr addr;
};

/* The workload or the node that has an address. */
struct owner {
	struct side from, to;
	struct mesh_addr name, stack;
	__u32 flags;
};

struct range_key {
	__u32 bits;
	struct side side;
	__u32 v6; /* ::/0 contains no IPv4 address */
	struct mesh_addr addr;
};

struct range {
	struct mesh_addr peer;
	__u32 restricted;
};

struct rule_key {
	__u32 bits;
	struct side side;
	struct mesh_addr peer;
	__u16 protocol;
	__be16 port;
};

#define ALL_BITS(key) (8 * (sizeof(key) - sizeof(__u32)))

#define BANKS(name, kind, key_type, value_type, entries) \
	struct {                                         \
		__uint(type, kind);                      \
		__uint(max_entries, entries);            \
		__uint(map_flags, BPF_F_NO_PREALLOC);    \
		__type(key, key_type);                   \
		__type(value, value_type);               \
	} name##0 SEC(".maps"), name##1 SEC(".maps")

BANKS(owners, BPF_MAP_TYPE_HASH, struct owner_key, struct owner, 1 << 18);
BANKS(ranges, BPF_MAP_TYPE_LPM_TRIE, struct range_key, struct range, 1 << 18);
BANKS(rules, BPF_MAP_TYPE_LPM_TRIE, struct rule_key, __u8, 1 << 19);
BANKS(grants, BPF_MAP_TYPE_LPM_TRIE, struct rule_key, __u8, 1 << 19);

#define LOOKUP(name, state, key) bpf_map_lookup_elem(BANK(state) ? (void *)&name##1 : (void *)&name##0, key)

#define PAIR_PLAIN 1    /* no rule concerns it */
#define PAIR_AUDIT 2    /* an end is in audit mode */
#define PAIR_UNKNOWN 4  /* the far end is on an overlay network, and has no owner */
#define PAIR_GATEWAY 8  /* the far end is the gateway of the ingress network */
#define PAIR_OPEN 16    /* only the far end has rules, which its own node enforces */
#define PAIR_NO_OWNER 32 /* the container is not in the state */
#define PAIR_NODE 64    /* the far end is a node */

/* What a state says about a container of this node, `near`, and another address. */
struct pair {
	__u64 state;
	struct mesh_addr near, far;
	__u32 vni;
	__u32 flags;
	__u32 allowed; /* the last request that was allowed */
};

/* A request is what a decision needs beside the pair. It is never zero. */
#define REQUEST(inbound, protocol, port) (1U << 25 | (inbound) << 24 | (protocol) << 16 | (port))
#define REQUEST_INBOUND(request) ((request) >> 24 & 1)

static __always_inline int is_v4(const struct mesh_addr *a)
{
	return !(a->w[0] | a->w[1]) && a->w[2] == MESH_V4_PREFIX;
}

static __always_inline int is_external(const struct pair *pair)
{
	return pair->vni == INGRESS(pair->state);
}

/* router_of finds the router of an address. Routes are ranges whose side is the VNI, and whose peer is the router's address. */
static __always_inline struct owner *router_of(const struct pair *pair, struct owner_key *of)
{
	struct range_key k = { .bits = ALL_BITS(k), .side = {{of->vni}}, .v6 = !is_v4(&of->addr), .addr = of->addr };
	struct range *route = LOOKUP(ranges, pair->state, &k);

	if (!route)
		return NULL;
	of->addr = route->peer;
	return LOOKUP(owners, pair->state, of);
}

static __always_inline struct owner *owner_of(const struct pair *pair, const struct mesh_addr *addr)
{
	struct owner_key k = { .vni = pair->vni, .addr = *addr };
	struct owner *o = LOOKUP(owners, pair->state, &k);

	return o || is_external(pair) ? o : router_of(pair, &k);
}

/* routes reports whether the container with the address `via` is the router of another address. */
__noinline int routes(const struct pair *pair, const struct mesh_addr *via, const struct mesh_addr *addr)
{
	struct owner_key k;

	if (!pair || !via || !addr)
		return 0;
	k = (struct owner_key){ .vni = pair->vni, .addr = *addr };
	return router_of(pair, &k) && same_addr(&k.addr, via);
}

/* range_of returns the narrowest range of a side that contains the far end. */
static __always_inline struct range *range_of(const struct pair *pair, const struct side *side)
{
	struct range_key k = { .bits = ALL_BITS(k), .side = *side, .v6 = !is_v4(&pair->far), .addr = pair->far };

	return LOOKUP(ranges, pair->state, &k);
}

/* flags_of returns the flags of a pair whose other fields are set. */
static __always_inline __u32 flags_of(const struct pair *pair)
{
	struct owner *near = owner_of(pair, &pair->near), *far = owner_of(pair, &pair->far);
	__u32 flags = 0, both;

	if (!near || !(near->flags & OWNER_LOCAL))
		return PAIR_NO_OWNER;
	both = near->flags;
	if (is_external(pair)) {
		if (far && far->flags & OWNER_NODE)
			flags = far->flags & OWNER_GATEWAY ? PAIR_NODE | PAIR_GATEWAY : PAIR_NODE;
		if (!(both & OWNER_POLICY)) {
			struct range *range = range_of(pair, &near->to);

			return range && range->restricted ? flags : PAIR_PLAIN;
		}
	} else if (!far) {
		flags = PAIR_UNKNOWN;
	} else {
		if (!(both & OWNER_POLICY))
			flags = far->flags & OWNER_POLICY ? PAIR_OPEN : PAIR_PLAIN;
		both |= far->flags;
	}
	return both & OWNER_AUDIT ? flags | PAIR_AUDIT : flags;
}

static __always_inline int has_rule(const struct pair *pair, struct rule_key *k, const struct mesh_addr *peer)
{
	k->peer = *peer;
	return LOOKUP(rules, pair->state, k) != NULL;
}

static __always_inline int has_keyword(const struct pair *pair, struct rule_key *k, __u32 keyword)
{
	struct mesh_addr peer = {{keyword}};

	return has_rule(pair, k, &peer);
}

/* enforces reports whether a side refuses what its rules do not allow. */
static __always_inline int enforces(const struct owner *o, int inbound)
{
	return o->flags & (inbound ? OWNER_FROM_CLOSED : OWNER_TO_CLOSED) && !(o->flags & OWNER_AUDIT);
}

/* allows_workload judges for one end on an overlay network. The peer may be NULL. */
static __always_inline int allows_workload(const struct pair *pair, struct rule_key *k, const struct owner *o, const struct owner *peer, int inbound)
{
	if (!enforces(o, inbound))
		return 1;
	k->side = inbound ? o->from : o->to;
	return (peer && (has_rule(pair, k, &peer->name) || has_rule(pair, k, &peer->stack))) || has_keyword(pair, k, PEER_ANY);
}

/* allows_external judges for the container on the ingress network. */
static __always_inline int allows_external(const struct pair *pair, struct rule_key *k, const struct owner *o, int node, int inbound)
{
	struct range *range;

	k->side = inbound ? o->from : o->to;
	range = range_of(pair, &k->side);
	if (range && has_rule(pair, k, &range->peer))
		return 1;
	if (range && range->restricted)
		return 0;
	if (!enforces(o, inbound) || (node && has_keyword(pair, k, PEER_NODE)))
		return 1;
	if (((inbound || !node) && has_keyword(pair, k, PEER_OUTSIDE)) || has_keyword(pair, k, PEER_ANY))
		return 1;
	k->peer = pair->far;
	return LOOKUP(grants, pair->state, k) != NULL;
}

/* decide reports whether a request passes. It needs at most eight lookups, and two more for a routed address. The verifier checks such a global function only once. */
__noinline int decide(const struct pair *pair, __u32 request)
{
	struct rule_key k = { .bits = ALL_BITS(k), .protocol = request >> 16 & 0xff, .port = request };
	int inbound = REQUEST_INBOUND(request);
	struct owner *near, *far;

	if (!pair)
		return 0;
	near = owner_of(pair, &pair->near);
	if (!near)
		return 0;
	far = owner_of(pair, &pair->far);
	if (is_external(pair))
		return allows_external(pair, &k, near, far && far->flags & OWNER_NODE, inbound);
	return allows_workload(pair, &k, near, far, inbound) && (!far || allows_workload(pair, &k, far, near, !inbound));
}

#endif
