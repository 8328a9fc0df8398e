/* SPDX-License-Identifier: GPL-2.0 */
/* The lifecycle of connections: choice of the backend, creation of the entries, activity and end. */
#ifndef MESH_IPVS_CONNECTION_H
#define MESH_IPVS_CONNECTION_H

#include "share.h"

/*
 * keep creates both entries of the connection s->key, s->flow. If another live connection has the same
 * addresses and ports on the backend's side, it changes the source port. Verified by itself, see choose.
 */
__noinline int keep(void)
{
	struct scratch *s = get_scratch();
	struct ended ended = {};
	__be16 own;

	if (!s)
		return -1;
	s->flow.flags |= make_room(2, from_outside(s->flow.flags));
	own = s->flow.sport;
	s->flow.seen = now();
	back_of(s);
	for (int i = 0; i < PORT_TRIES; i++) {
		struct flow *taken = bpf_map_lookup_elem(&flows, &s->other);

		if (!taken || ports_free(taken, s->key.proto) || is_back_of(taken, s))
			break;
		longest_ended(&ended, taken, s->other.dport);
		if (i < PORT_TRIES - 1)
			s->flow.sport = random_port();
		else
			s->flow.sport = ended.port ? ended.port : own;
		s->other.dport = s->flow.sport;
	}
	bpf_map_update_elem(&flows, &s->other, &s->back, BPF_ANY);
	bpf_map_update_elem(&flows, &s->key, &s->flow, BPF_ANY);
	if (s->key.proto == IPPROTO_TCP)
		count_load(s->flow.service, &s->flow.dst, s->flow.backend_port, 1);
	return 0;
}

/* closing marks both entries as closing. A half-closed connection works on: only a new SYN replaces it. */
static __always_inline void closing(struct scratch *s, struct flow *f, enum direction other)
{
	__u16 end = s->p.tcp_flags & TCP_RST ? FLOW_CLOSING | FLOW_RESET : FLOW_CLOSING;
	struct flow *g;

	if (!(f->flags & FLOW_CLOSING))
		count_load(f->service, other == REVERSE ? &f->dst : &s->key.src, f->backend_port, -1);
	f->flags |= end;
	answer_of(&s->other, f, &s->key, other);
	g = bpf_map_lookup_elem(&flows, &s->other);
	if (g)
		g->flags |= end;
}

/* restore creates the REVERSE entry again if it was evicted. */
static __always_inline void restore(struct scratch *s, const struct flow *f)
{
	s->flow = *f;
	back_of(s);
	if (!bpf_map_lookup_elem(&flows, &s->other))
		bpf_map_update_elem(&flows, &s->other, &s->back, BPF_NOEXIST);
}

/* touched updates the entries of the connection s->key. Verified by itself, see choose. */
__noinline int touched(__u32 other, __u32 from)
{
	struct scratch *s = get_scratch();
	struct flow *f;
	__u32 t = now();

	if (!s)
		return 0;
	f = bpf_map_lookup_elem(&flows, &s->key);
	if (!f)
		return 0;
	if (!(f->flags & FLOW_ASSURED)) {
		if (from == BACKEND && accepts(&s->p))
			f->awaited = bpf_htonl(bpf_ntohl(s->p.seq) + 1);
		else if (may_assure(&s->p, from))
			assure(other, from);
	}
	if (f->seen != t) {
		f->seen = t;
		if (other == REVERSE)
			restore(s, f);
	}
	if (s->p.proto == IPPROTO_TCP && s->p.tcp_flags & (TCP_FIN | TCP_RST))
		closing(s, f, other);
	return 0;
}

/* touch notes a packet of f, the connection s->key. To spare the shared cache line, it writes once a second, not for each packet. */
static __always_inline void touch(const struct scratch *s, const struct flow *f, enum direction other, enum sender from)
{
	if (f->seen != now() || (s->p.proto == IPPROTO_TCP && (!(f->flags & FLOW_ASSURED) || s->p.tcp_flags & (TCP_FIN | TCP_RST))))
		touched(other, from);
}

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
