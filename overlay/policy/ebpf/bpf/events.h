/* SPDX-License-Identifier: GPL-2.0 */
/* Counts of refused and audited connections, until meshd takes them. Shares keep a scanner from filling the map. */
#ifndef MESH_POLICY_EVENTS_H
#define MESH_POLICY_EVENTS_H

#include "flows.h"

#define EVENTS 16384
#define EVENT_CLIENT_SHARE (EVENTS / 16)
#define EVENT_OUTSIDE_SHARE (EVENTS / 4) /* of all clients outside, who may forge their addresses */
#define EVENT_CLIENTS 1024               /* by hash */

struct event {
	struct flow_key of; /* without the client's port */
	__u16 inbound;
	__u16 refused;
};

struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, EVENTS);
	__type(key, struct event);
	__type(value, __u64);
	PINNED;
} events SEC(".maps");

/* Numbers of events. meshd sets them to zero when it empties the map. */
struct tally {
	__u32 lost;
	__u32 outside;
	__u32 clients[EVENT_CLIENTS];
};

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, struct tally);
	PINNED;
} tally SEC(".maps");

/* add_event adds an event with the count 1. It returns non-zero if there is no room, or if another processor was first. */
static __always_inline int add_event(struct tally *t, const struct event *e, __u32 origin)
{
	__u32 *own = &t->clients[mixed(hash_of_client(&e->of, origin, 0), e->refused) % EVENT_CLIENTS];
	__u64 one = 1;

	if (*own >= EVENT_CLIENT_SHARE || (origin & FLOW_OUTSIDE && t->outside >= EVENT_OUTSIDE_SHARE))
		return -1;
	if (bpf_map_update_elem(&events, e, &one, BPF_NOEXIST))
		return -1;
	*own += 1;
	if (origin & FLOW_OUTSIDE)
		t->outside++;
	return 0;
}

/* record counts the connection at hand. */
__noinline int record(__u32 origin, __u32 refused)
{
	struct event e = { .inbound = origin & FLOW_INBOUND, .refused = refused };
	struct scratch *s = get_scratch();
	__u32 zero = 0;
	struct tally *t = bpf_map_lookup_elem(&tally, &zero);
	__u64 *count;

	if (!s || !t)
		return 0;
	e.of = s->key;
	e.of.sport = e.inbound ? s->key.sport : 0;
	e.of.dport = e.inbound ? 0 : s->key.dport;
	count = bpf_map_lookup_elem(&events, &e);
	if (!count) {
		if (!add_event(t, &e, origin))
			return 0;
		count = bpf_map_lookup_elem(&events, &e);
	}
	if (count)
		__sync_fetch_and_add(count, 1);
	else
		__sync_fetch_and_add(&t->lost, 1);
	return 0;
}

#endif
