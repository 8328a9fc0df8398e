/* SPDX-License-Identifier: GPL-2.0 */
/* The backend of a connection: its choice, and whether later packets may still use it. */
#ifndef MESH_IPVS_CONNECTION_H
#define MESH_IPVS_CONNECTION_H

#include "lifecycle.h"

/*
 * choose sets a backend of s->service in s->flow, whose flags say where the client is. It returns non-zero if there is none, and sets only the
 * service then.
 *
 * The verifier checks global functions such as this one by themselves (Documentation/bpf/verifier.rst).
 * Inlined, they would be checked again for each state in which they are called, which takes
 * long and is limited.
 */
__noinline int choose(void)
{
	struct scratch *s = get_scratch();
	struct backend_key *b;

	if (!s)
		return -1;
	b = &s->chosen;
	s->who.id.client = s->key.src;
	s->who.hash = hash_of(hash_of(mixed(s->key.proto, (__u32)s->key.sport << 16 | s->key.dport), &s->key.src), &s->key.dst);
	if (pick(&s->service, &s->who, from_outside(s->flow.flags), b)) {
		s->flow.service = b->service;
		return -1;
	}
	s->flow.dst = b->addr;
	s->flow.dport = b->port ? b->port : s->key.dport;
	s->flow.backend_port = b->port;
	s->flow.service = b->service;
	return 0;
}

enum fitness {
	FIT = 0,   /* use the entry */
	AGAIN = 1, /* choose another backend */
	GONE = 2,  /* the backend is gone: reset the connection */
};

/* fitness reports whether the packet may use the entry f. */
static __always_inline enum fitness fitness(const struct scratch *s, const struct flow *f)
{
	struct backend_key k = { .service = f->service, .addr = f->dst, .port = f->backend_port };
	int first = opens(&s->p);
	__u32 *state;

	if (first && f->flags & (FLOW_CLOSING | FLOW_SHARED)) /* the end of a shared connection may have passed another node */
		return AGAIN;
	if (!f->service)
		return FIT;
	state = bpf_map_lookup_elem(&backends, &k);
	if (!state)
		return first || s->p.proto == IPPROTO_UDP ? AGAIN : GONE;
	if (s->p.proto == IPPROTO_UDP && *state & BACKEND_AWAY)
		return AGAIN;
	/*
	 * UDP flows have no visible end. The ports may belong to another socket now, or the backend may refuse datagrams,
	 * which clears FLOW_ACCEPTED. So a backend that drains keeps only flows that are active.
	 */
	if (s->p.proto == IPPROTO_UDP)
		return *state & BACKEND_OUT && (!(f->flags & FLOW_ACCEPTED) || now() - f->seen > PAUSE_SECONDS) ? AGAIN : FIT;
	return first && *state & BACKEND_OUT ? AGAIN : FIT;
}

#endif
