/* SPDX-License-Identifier: GPL-2.0 */
/* Counts of connections by client and backend, so that user space need not read the table of connections: see ../uses.go. */
#ifndef MESH_IPVS_USES_H
#define MESH_IPVS_USES_H

#include "flow.h"

#define USE_PERIOD 5 /* seconds */

struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 16384);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct use_key);
	__type(value, struct use);
	PINNED;
} uses SEC(".maps");

/* is_open reports whether the backend serves a connection. k and f are its REVERSE entry. */
static __always_inline int is_open(const struct flow_key *k, const struct flow *f)
{
	if (k->proto == IPPROTO_UDP)
		return 1;
	if (!(f->flags & FLOW_ASSURED) || has_ended(f) || f->tracking.sent[NEAR] & SENT_FIN)
		return 0;
	return !(f->flags & FLOW_CLOSING) || is_closing(&f->tracking);
}

static __always_inline struct use *use_of(struct scratch *s, const struct flow_key *k, const struct flow *f)
{
	struct use *u;

	__builtin_memset(&s->use, 0, sizeof(s->use));
	s->use.backend.service = f->service;
	s->use.backend.addr = k->src;
	if (f->service) {
		s->use.backend.port = f->backend_port;
		s->use.called = f->src;
	}
	if (!from_outside(f->flags))
		s->use.client = f->dst;
	s->use.vni = k->vni;
	s->use.port = f->sport;
	s->use.proto = k->proto;
	s->use.origin = f->flags & (FLOW_INGRESS | FLOW_FROM_LO | FLOW_FROM_CONTAINER);
	u = bpf_map_lookup_elem(&uses, &s->use);
	if (u)
		return u;
	bpf_map_update_elem(&uses, &s->use, &s->unused, BPF_NOEXIST);
	return bpf_map_lookup_elem(&uses, &s->use);
}

static __always_inline void count_recent(struct use *u, __u32 period)
{
	if (u->period != period) {
		u->begun_before = u->period + 1 == period ? u->begun : 0;
		u->begun = 0;
		u->period = period;
	}
	u->begun++;
}

/* count_use changes the numbers of tracked and of open connections like that of the REVERSE entry k, f. */
__noinline int count_use(struct flow_key *k, struct flow *f, __s32 tracked, __s32 open)
{
	struct scratch *s = get_scratch();
	struct use *u;

	if (!s || !k || !f || (!f->service && !(f->flags & FLOW_INGRESS)))
		return 0;
	u = use_of(s, k, f);
	if (!u)
		return 0;
	if (tracked)
		__sync_fetch_and_add(&u->tracked, tracked);
	if (open)
		__sync_fetch_and_add(&u->open, open);
	if (tracked > 0)
		count_recent(u, f->seen / USE_PERIOD);
	if (open && !tracked) {
		u->used = f->seen;
		u->user = f->dst;
	}
	return 0;
}

#endif
