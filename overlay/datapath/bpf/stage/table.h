/* SPDX-License-Identifier: GPL-2.0 */
/*
 * A table of connections with fair shares: no client evicts the connections of others.
 *
 * A client may freely use an eighth of the map. All connections together that are not
 * assured yet (FLOW_ASSURED) may use a quarter: anybody can forge their source addresses.
 * A TCP connection leaves it when its client has proven that it receives the backend's
 * packets, see may_assure. UDP flows from outside stay in that quarter, since a forged
 * source can send many packets and have them answered.
 * Beyond that a new connection replaces another one of its kind. The ring `replaceable`
 * has their keys, and flows has additional room for as many. The kernel evicts entries
 * only when none is free, so a connection that replaces another one evicts nothing else.
 *
 * Packets of known connections cost nothing more.
 *
 * Each stage that includes this header has its own table. It first defines:
 *
 *   flows           a map from struct flow_key to struct flow, which has `flags` and `seen`
 *   get_scratch()   a struct for each CPU with the connection at hand, `key` and `flow`, and a __u32 `hand`
 *   IDLE_SECONDS    the time without a packet after which a UDP flow has ended
 *
 * It also implements client_of and evict.
 */
#ifndef MESH_STAGE_TABLE_H
#define MESH_STAGE_TABLE_H

#include "packet.h"
#include "usage.h"

/* Numbers of connections; the loader sets them. */
volatile const __u32 connections = 65536;
volatile const __u32 client_connections = 8192;
volatile const __u32 unassured_connections = 16384;
volatile const __u32 replaceable_connections = 32768;

/* Numbers of entries: most connections have two. */
#define WINDOW (2 * connections) /* those of connections in the ring are not counted */
#define CLIENT_SHARE (2 * client_connections)
#define UNASSURED_SHARE (2 * unassured_connections)

/* The tries are consecutive places, so a longer run of connections in use loses one, even if the ring has room elsewhere. */
#define RING_TRIES 16

#define UNASSURED 0    /* index of all connections that are not assured */
#define FIRST_CLIENT 1 /* clients follow, by hash; a few share an index */
#define USAGES 16384

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, USAGES);
	__type(key, __u32);
	__type(value, struct usage);
	PINNED;
} usages SEC(".maps");

struct usage_clock {
	__u32 made; /* entries made since boot, without those of connections in the ring */
	__u32 salt; /* of the hash: an attacker cannot choose an address that shares the index of another client */
};

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, struct usage_clock);
	PINNED;
} usage_clock SEC(".maps");

/* One key for each connection: FORWARD, or that of the only entry. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 32768);
	__type(key, __u32);
	__type(value, struct flow_key);
	PINNED;
} replaceable SEC(".maps");

static __always_inline struct usage_clock *clock_of_usage(void)
{
	__u32 zero = 0;
	struct usage_clock *c = bpf_map_lookup_elem(&usage_clock, &zero);

	if (c && !c->salt)
		c->salt = bpf_get_prandom_u32() | 1;
	return c;
}

/*
 * The accounts of a client. Whoever forges its address cannot use up its share: connections from outside count for it
 * only when they are assured.
 */
enum account {
	OWN = 0,
	CLAIMED = 1, /* from outside with this address, and not assured */
};

/* client_of returns a hash of the client of s->key, whose entry is f. */
static __always_inline __u32 client_of(struct scratch *s, const struct flow *f, __u32 salt);

/* evict removes all entries of the connection k from flows. */
static __always_inline void evict(struct scratch *s, const struct flow_key *k, const struct flow *f);

static __always_inline struct usage *usage_of(struct scratch *s, const struct flow *f, __u32 salt, enum account account)
{
	__u32 index = FIRST_CLIENT + client_of(s, f, salt + account) % (USAGES - FIRST_CLIENT);

	return bpf_map_lookup_elem(&usages, &index);
}

/*
 * used_at returns when the connection at a place in the ring was last seen, or zero if the place is free: its
 * connection is gone, closing or not assured, or a UDP flow that has ended.
 */
__noinline __u32 used_at(__u32 place)
{
	struct flow_key *k = bpf_map_lookup_elem(&replaceable, &place);
	struct flow *f = k ? bpf_map_lookup_elem(&flows, k) : NULL;

	if (!f || (f->flags & (FLOW_REPLACEABLE | FLOW_ASSURED | FLOW_CLOSING)) != (FLOW_REPLACEABLE | FLOW_ASSURED))
		return 0;
	if (k->proto == IPPROTO_UDP && now() - f->seen > IDLE_SECONDS)
		return 0;
	return f->seen;
}

/*
 * replace puts s->key into the ring and evicts the connection that had the place. If none of the next
 * places is free, it takes that of the connection that has been idle for longest.
 */
__noinline int replace(void)
{
	__u32 best = 0, oldest = ~0;
	struct scratch *s = get_scratch();
	struct flow_key *k;
	struct flow *f;

	if (!s)
		return 0;
	/* Each CPU has a position of its own, or two of them would take the same place. */
	if (!s->hand)
		s->hand = bpf_get_prandom_u32();
	for (int i = 0; i < RING_TRIES; i++) {
		__u32 place = s->hand++ % replaceable_connections, seen = used_at(place);

		if (seen >= oldest)
			continue;
		best = place;
		oldest = seen;
		if (!seen)
			break;
	}
	k = bpf_map_lookup_elem(&replaceable, &best);
	if (!k)
		return 0;
	f = bpf_map_lookup_elem(&flows, k);
	if (f && f->flags & FLOW_REPLACEABLE)
		evict(s, k, f);
	*k = s->key;
	return 0;
}

/*
 * claim counts the entries of a new connection, s->key, and returns its flags. With FLOW_REPLACEABLE, replace must follow.
 * It does not call replace: their stacks together would be too large.
 */
__noinline int claim(__u32 entries, __u32 outside)
{
	struct usage_clock *clock = clock_of_usage();
	struct scratch *s = get_scratch();
	struct usage *client, *unassured;
	__u32 zero = UNASSURED;

	if (!clock || !s)
		return 0;
	client = usage_of(s, &s->flow, clock->salt, OWN);
	unassured = bpf_map_lookup_elem(&usages, &zero);
	if (!client || !unassured)
		return 0;
	if (entries_of(client, clock->made, WINDOW) >= CLIENT_SHARE)
		return FLOW_REPLACEABLE | FLOW_BEYOND;
	if (outside) {
		client = usage_of(s, &s->flow, clock->salt, CLAIMED);
		if (!client || entries_of(client, clock->made, WINDOW) >= CLIENT_SHARE)
			return FLOW_REPLACEABLE;
	}
	client->entries += entries;
	if (entries_of(unassured, clock->made, WINDOW) >= UNASSURED_SHARE)
		return FLOW_REPLACEABLE;
	unassured->entries += entries;
	__sync_fetch_and_add(&clock->made, entries);
	return 0;
}

/* make_room returns the flags of a new connection, s->key, whose entries may be made now. */
static __always_inline __u16 make_room(__u32 entries, int outside)
{
	__u16 flags = claim(entries, outside);

	if (flags)
		replace();
	return flags;
}

/*
 * charge counts the entries of a connection from outside for its client. It returns non-zero if the client has too many. The
 * connection then stays where it is: in the ring, or in the share of those that are not assured.
 */
static __always_inline int charge(struct scratch *s, const struct flow *f, const struct usage_clock *clock, __u32 entries)
{
	struct usage *client = usage_of(s, f, clock->salt, OWN);

	if (!client || entries_of(client, clock->made, WINDOW) >= CLIENT_SHARE)
		return -1;
	client->entries += entries;
	return 0;
}

/* assured returns flags of a connection that has become assured. */
static __always_inline __u16 assured(__u16 flags, int keeps)
{
	return (keeps ? flags : flags & ~FLOW_REPLACEABLE) | FLOW_ASSURED;
}

/*
 * settle moves the entries of s->key, which becomes assured, out of the share of those that are not. It returns non-zero if the
 * connection keeps counting as before. The caller then sets the flags, see assured.
 */
static __always_inline int settle(struct scratch *s, const struct flow *f, __u32 entries, int outside)
{
	struct usage_clock *clock = clock_of_usage();
	__u32 zero = UNASSURED;
	struct usage *unassured = bpf_map_lookup_elem(&usages, &zero);

	if (!clock || !unassured || f->flags & FLOW_BEYOND)
		return 1;
	if (outside && (s->key.proto != IPPROTO_TCP || charge(s, f, clock, entries)))
		return 1;
	if (f->flags & FLOW_REPLACEABLE)
		__sync_fetch_and_add(&clock->made, entries);
	else if (unassured->entries >= entries)
		unassured->entries -= entries;
	return 0;
}

#endif
