/* SPDX-License-Identifier: GPL-2.0 */
/*
 * Fair shares of the map flows: no client evicts the connections of others.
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
 */
#ifndef MESH_IPVS_SHARE_H
#define MESH_IPVS_SHARE_H

#include "flow.h"
#include "usage.h"

/* Numbers of connections; ../config.go sets them. */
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

/*
 * usage_of returns an account of the client of the connection k. A whole IPv6 /64 network counts as one client, since
 * one machine may use all its addresses. In the backend's own /64 network are containers, which cannot. The address
 * `to` is the backend's if k is a FORWARD key.
 */
static __always_inline struct usage *usage_of(struct scratch *s, const struct flow_key *k, const struct mesh_addr *to, __u32 salt, enum account account)
{
	const struct mesh_addr *client = k->direction == FORWARD ? &k->src : &k->dst;
	const struct mesh_addr *backend = k->direction == FORWARD ? to : &k->src;
	int alone = client->w[0] == backend->w[0] && client->w[1] == backend->w[1]; /* always so with IPv4 */
	__u32 h;

	holder_of(s, k->vni, client);
	h = mixed(mixed(mixed(salt + account, s->holder.vni), s->holder.addr.w[0]), s->holder.addr.w[1]);
	if (alone)
		h = mixed(mixed(h, s->holder.addr.w[2]), s->holder.addr.w[3]);
	h = FIRST_CLIENT + h % (USAGES - FIRST_CLIENT);
	return bpf_map_lookup_elem(&usages, &h);
}

/* evict removes the connection k from flows. */
static __always_inline void evict(struct scratch *s, const struct flow_key *k, const struct flow *f)
{
	struct flow *back;

	if (k->direction == FORWARD) {
		if (k->proto == IPPROTO_TCP && !(f->flags & FLOW_CLOSING))
			count_load(f->service, &f->dst, f->backend_port, -1);
		answer_of(&s->other, f, k, REVERSE);
		back = bpf_map_lookup_elem(&flows, &s->other);
		if (back && back->flags & FLOW_REPLACEABLE)
			bpf_map_delete_elem(&flows, &s->other);
	}
	bpf_map_delete_elem(&flows, k);
}

/*
 * used_at returns when the connection at a place in the ring was last seen, or zero if the place is free: its
 * connection is gone, closing or not assured, or a UDP flow whose ports are free. Verified by itself, see choose.
 */
__noinline __u32 used_at(__u32 place)
{
	struct flow_key *k = bpf_map_lookup_elem(&replaceable, &place);
	struct flow *f = k ? bpf_map_lookup_elem(&flows, k) : NULL;

	if (!f || (f->flags & (FLOW_REPLACEABLE | FLOW_ASSURED | FLOW_CLOSING)) != (FLOW_REPLACEABLE | FLOW_ASSURED))
		return 0;
	if (k->proto == IPPROTO_UDP && ports_free(f, k->proto))
		return 0;
	return f->seen;
}

/*
 * replace puts s->key into the ring and evicts the connection that had the place. If none of the next
 * places is free, it takes that of the connection that has been idle for longest. Verified by itself, see choose.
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
 * Verified by itself, see choose. It does not call replace: their stacks together would be too large.
 */
__noinline int claim(__u32 entries, __u32 outside)
{
	struct usage_clock *clock = clock_of_usage();
	struct scratch *s = get_scratch();
	struct usage *client, *unassured;
	__u32 zero = UNASSURED;

	if (!clock || !s)
		return 0;
	client = usage_of(s, &s->key, &s->flow.dst, clock->salt, OWN);
	unassured = bpf_map_lookup_elem(&usages, &zero);
	if (!client || !unassured)
		return 0;
	if (entries_of(client, clock->made, WINDOW) >= CLIENT_SHARE)
		return FLOW_REPLACEABLE | FLOW_BEYOND;
	if (outside) {
		client = usage_of(s, &s->key, &s->flow.dst, clock->salt, CLAIMED);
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

/* Who sent a packet of a connection. */
enum sender {
	CLIENT = 0,
	BACKEND = 1,
};

/*
 * may_assure reports whether a packet may assure its connection. A TCP client has to prove that it receives the backend's
 * packets, which a forged source does not: it acknowledges the sequence number of the SYN|ACK (see assure), or the
 * backend sends it data. Other packets of the backend prove nothing. A backend that waits for the end of the
 * handshake answers any segment outside the window by an ACK (RFC 9293 3.10.7.4).
 */
static __always_inline int may_assure(const struct packet *p, enum sender from)
{
	if (p->proto == IPPROTO_UDP)
		return 1;
	return !(p->tcp_flags & (TCP_SYN | TCP_RST)) && (from == CLIENT || has_payload(p));
}

static __always_inline int acknowledges(const struct packet *p, const struct flow *f)
{
	return f && f->awaited && f->awaited == p->ack;
}

/*
 * keeps_share reports whether a connection that becomes assured still counts as before: its client has too many, or
 * it is a UDP flow from outside. In the ring, it is replaced only after those that are not assured.
 */
static __always_inline int keeps_share(__u16 flags, __u8 proto)
{
	if (flags & FLOW_BEYOND)
		return 1;
	return proto == IPPROTO_UDP && from_outside(flags);
}

/*
 * charge counts the entries of a connection from outside for its client. It returns non-zero if the client has too many. The
 * connection then stays where it is: in the ring, or in the share of those that are not assured.
 */
static __always_inline int charge(struct scratch *s, const struct flow_key *k, const struct flow *f, const struct usage_clock *clock, __u32 entries)
{
	struct usage *client = usage_of(s, k, &f->dst, clock->salt, OWN);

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

/* prove notes that a client of a service receives what is sent to its address. The key is not on the stack, which is full. */
static __always_inline void prove(struct scratch *s, __u32 service, const struct mesh_addr *client)
{
	struct affinity *last;

	s->proven.service = service;
	s->proven.client = *client;
	last = bpf_map_lookup_elem(&unproven, &s->proven);
	if (!last)
		return;
	bpf_map_update_elem(&affinities, &s->proven, last, BPF_ANY);
	bpf_map_delete_elem(&unproven, &s->proven);
}

/*
 * assure notes in both entries of the connection s->key that it is assured, if s->p proves that. Verified by itself, see choose.
 *
 * With direct server return, the SYN|ACK passes the entry node (see to_return), and other answers do not. Nodes of earlier
 * versions return the SYN|ACK directly as well. Then nothing is proven, and the connection counts like a UDP flow from outside.
 */
__noinline int assure(__u32 other, __u32 from)
{
	struct usage_clock *clock = clock_of_usage();
	__u32 zero = UNASSURED, entries = 1;
	struct scratch *s = get_scratch();
	struct flow *f, *g = NULL;
	struct usage *unassured;
	int keeps, proven;
	__u16 was;

	if (!clock || !s)
		return 0;
	f = bpf_map_lookup_elem(&flows, &s->key);
	unassured = bpf_map_lookup_elem(&usages, &zero);
	if (!f || !unassured)
		return 0;
	was = f->flags;
	keeps = keeps_share(was, s->key.proto);
	proven = s->key.proto == IPPROTO_TCP;
	if (other != ENTERED) {
		answer_of(&s->other, f, &s->key, other);
		g = bpf_map_lookup_elem(&flows, &s->other);
		entries = 2;
	}
	if (s->key.proto == IPPROTO_TCP && from == CLIENT && !acknowledges(&s->p, f) && !acknowledges(&s->p, g)) {
		if (other != REVERSE || !(was & FLOW_RETURN) || f->awaited)
			return 0;
		keeps = 1;
		proven = 0;
	}
	if (proven && from_outside(was) && other != ENTERED)
		prove(s, f->service, other == REVERSE ? &s->key.src : &s->key.dst);
	if (!keeps && from_outside(was))
		keeps = charge(s, &s->key, f, clock, entries);
	f->flags = assured(was, keeps);
	if (g)
		g->flags = assured(g->flags, keeps);
	if (keeps)
		return 0;
	if (was & FLOW_REPLACEABLE)
		__sync_fetch_and_add(&clock->made, entries);
	else if (unassured->entries >= entries)
		unassured->entries -= entries;
	return 0;
}

#endif
