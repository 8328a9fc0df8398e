/* SPDX-License-Identifier: GPL-2.0 */
/*
 * The choice of a backend for a new connection, by a packet or a socket. The slots
 * contain the weights: see ../internal/slots/slots.go.
 */
#ifndef MESH_IPVS_CHOOSE_H
#define MESH_IPVS_CHOOSE_H

#include "maps.h"

#define LEAST_CONN_LOOKS_AT 64

struct client_id {
	struct affinity_key id; /* pick sets its service */
	__u32 hash;             /* of the connection */
};

static __always_inline struct slot *slot_at(__u32 service, __u32 generation, __u32 index)
{
	struct slot_key at = { .service = service, .generation = generation, .index = index };

	return bpf_map_lookup_elem(&slots, &at);
}

static __always_inline __s32 *load_of(__u32 service, const struct mesh_addr *addr, __be16 port)
{
	struct backend_key k = { .service = service, .addr = *addr, .port = port };

	return bpf_map_lookup_elem(&loads, &k);
}

/*
 * load_at returns the connections and the weight of the backend in a slot: connections << 16 | weight, or 0 if the slot is
 * missing. It and least are global functions because the verifier checks those by themselves: inlined, their loop made up
 * nine tenths of the time that loading the programs takes.
 */
__noinline __u64 load_at(__u32 service, __u32 generation, __u32 index)
{
	struct slot *slot = slot_at(service, generation, index);
	__u64 n;
	__s32 *load;

	if (!slot)
		return 0;
	load = load_of(service, &slot->addr, slot->port);
	n = load && *load > 0 ? *load : 0;
	return n << 16 | slot->weight;
}

/* less_loaded reports whether b has fewer connections than a in relation to its weight. Both come from load_at. */
static __always_inline int less_loaded(__u64 a, __u64 b)
{
	return (b >> 16) * (a & 0xffff) < (a >> 16) * (b & 0xffff);
}

/*
 * least returns the index of the least loaded slot. If there are more than LEAST_CONN_LOOKS_AT, it compares so many from a random position.
 * The loop compares count with nothing: the verifier of Linux 6.1 would follow each value that the comparison allows.
 */
__noinline __u32 least(__u32 service, __u32 generation, __u32 count)
{
	__u32 from, best;
	__u64 lowest;

	if (!count)
		return 0;
	from = best = bpf_get_prandom_u32() % count;
	lowest = load_at(service, generation, from);
	for (__u32 i = 1; i < LEAST_CONN_LOOKS_AT; i++) {
		__u32 at = (from + i) % count;
		__u64 load;

		if (at == from) /* all of them */
			break;
		load = load_at(service, generation, at);
		if (load && less_loaded(lowest, load)) {
			lowest = load;
			best = at;
		}
	}
	return best;
}

static __always_inline struct slot *random2(const struct service *s)
{
	__u32 a = bpf_get_prandom_u32() % s->count, b = bpf_get_prandom_u32() % s->count;
	__u64 load = load_at(s->id, s->generation, b);

	return slot_at(s->id, s->generation, load && less_loaded(load_at(s->id, s->generation, a), load) ? b : a);
}

static __always_inline struct slot *next_turn(const struct service *s)
{
	__u32 *turn = bpf_map_lookup_elem(&turns, &s->id);
	__u32 index = turn ? *turn : bpf_get_prandom_u32();

	/* Two CPUs may take the same turn: clang compiles an atomic fetch-and-add only with -mcpu=v3. */
	if (turn)
		__sync_fetch_and_add(turn, 1);
	return slot_at(s->id, s->generation, index % s->count);
}

static __always_inline struct slot *slot_for(const struct service *s, const struct client_id *who)
{
	switch (s->algorithm) {
	case ROUND_ROBIN:
		return next_turn(s);
	case LEAST_CONN:
		return slot_at(s->id, s->generation, least(s->id, s->generation, s->count));
	case MAGLEV:
		/* With affinity, hash the client's address only, so that all nodes choose the same backend. */
		return slot_at(s->id, s->generation, (s->affinity ? hash_of(0, &who->id.client) : who->hash) % s->count);
	}
	return random2(s);
}

/* by_affinity chooses the backend that the client had last, according to affinities or unproven. It returns non-zero if there is none. */
static __always_inline int by_affinity(void *first, void *slot, const struct service *s, const struct client_id *who, struct backend_key *b)
{
	struct affinity *last = growing_lookup(first, slot, &who->id);
	__u32 *state, t = now();

	if (!last || t - last->seen > s->affinity)
		return -1;
	b->addr = last->addr;
	b->port = last->port;
	state = bpf_map_lookup_elem(&backends, b);
	if (!state) { /* the client may have called another port of the group */
		struct group *g = bpf_map_lookup_elem(&groups, &s->id);

		if (!g)
			return -1;
		b->port = g->port;
		state = bpf_map_lookup_elem(&backends, b);
	}
	if (!state || *state & BACKEND_OUT)
		return -1;
	last->seen = t;
	return 0;
}

/* store_affinity returns non-zero if there is no room. */
static __always_inline int store_affinity(const struct client_id *who, const struct backend_key *b, int outside)
{
	struct affinity a = { .addr = b->addr, .port = b->port, .seen = now() };

	if (outside)
		return growing_update(PARTS_OF(unproven), &who->id, &a, BPF_ANY);
	return growing_update(PARTS_OF(affinities), &who->id, &a, BPF_ANY);
}

/* by_address chooses the backend for a client whose affinity cannot be stored. It stays the same while the backends do. */
static __always_inline void by_address(const struct service *s, const struct client_id *who, struct backend_key *b)
{
	struct slot *slot = slot_at(s->id, s->generation, hash_of(0, &who->id.client) % s->count);

	if (!slot)
		return;
	b->addr = slot->addr;
	b->port = slot->port;
}

/* recall chooses a backend by affinity, and sets who->id.service for store_affinity. It returns non-zero if there is none. */
static __always_inline int recall(const struct service *s, struct client_id *who, int outside, struct backend_key *b)
{
	__u32 id = affinity_id(s->id, bpf_map_lookup_elem(&groups, &s->id));
	int missing;

	who->id.service = id;
	if (!by_affinity(PARTS_OF(affinities), s, who, b) || (outside && !by_affinity(PARTS_OF(unproven), s, who, b)))
		return 0;
	/* The group takes over what the service remembered by itself, such as before an upgrade. */
	who->id.service = s->id;
	missing = by_affinity(PARTS_OF(affinities), s, who, b) && (!outside || by_affinity(PARTS_OF(unproven), s, who, b));
	who->id.service = id;
	if (!missing)
		store_affinity(who, b, outside);
	return missing;
}

/*
 * pick chooses a backend. It returns non-zero if there is none. b->service is zero if the service does not exist. The address of
 * a client outside may be forged.
 */
static __always_inline int pick(const struct service_key *key, struct client_id *who, int outside, struct backend_key *b)
{
	__builtin_memset(b, 0, sizeof(*b));
	/* Try twice: user space may replace the slots between the two lookups. */
	for (int i = 0; i < 2; i++) {
		struct service *service = bpf_map_lookup_elem(&services, key);
		struct slot *slot;

		b->service = 0;
		if (!service)
			return -1;
		b->service = service->id;
		if (!service->count)
			return -1;
		if (service->affinity && !recall(service, who, outside, b))
			return 0;
		slot = slot_for(service, who);
		if (!slot)
			continue;
		b->addr = slot->addr;
		b->port = slot->port;
		if (service->affinity && store_affinity(who, b, outside))
			by_address(service, who, b);
		return 0;
	}
	return -1;
}

#endif
