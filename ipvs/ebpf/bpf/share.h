/* SPDX-License-Identifier: GPL-2.0 */
/* The load balancer's part of its table of connections: who the client of an entry is, and when a connection is assured. */
#ifndef MESH_IPVS_SHARE_H
#define MESH_IPVS_SHARE_H

#include "flow.h"
#include "../../../overlay/datapath/bpf/stage/table.h"

/*
 * A whole IPv6 /64 network counts as one client, since one machine may use all its addresses. In the backend's own /64 network
 * are containers, which cannot.
 */
static __always_inline __u32 client_of(struct scratch *s, const struct flow *f, __u32 salt)
{
	const struct flow_key *k = &s->key;
	const struct mesh_addr *client = k->direction == FORWARD ? &k->src : &k->dst;
	const struct mesh_addr *backend = k->direction == FORWARD ? &f->dst : &k->src;
	int alone = client->w[0] == backend->w[0] && client->w[1] == backend->w[1]; /* always so with IPv4 */
	__u32 h;

	holder_of(s, k->vni, client);
	h = mixed(mixed(mixed(salt, s->holder.vni), s->holder.addr.w[0]), s->holder.addr.w[1]);
	if (alone)
		h = mixed(mixed(h, s->holder.addr.w[2]), s->holder.addr.w[3]);
	return h;
}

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

static __always_inline int acknowledges(const struct packet *p, const struct flow *f)
{
	return f && f->awaited && f->awaited == p->ack;
}

/* prove notes that a client of a service receives what is sent to its address. The key is not on the stack, which is full. */
static __always_inline void prove(struct scratch *s, __u32 service, const struct mesh_addr *client)
{
	struct affinity *last;
	struct group *g;

	s->proven.service = service;
	g = bpf_map_lookup_elem(&groups, &s->proven.service);
	if (!g)
		return;
	s->proven.service = affinity_id(s->proven.service, g);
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
	struct scratch *s = get_scratch();
	struct flow *f, *g = NULL;
	int keeps = 0, proven;
	__u32 entries = 1;
	__u16 was;

	if (!s)
		return 0;
	f = bpf_map_lookup_elem(&flows, &s->key);
	if (!f)
		return 0;
	was = f->flags;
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
	keeps = keeps || settle(s, f, entries, from_outside(was));
	f->flags = assured(was, keeps);
	if (g)
		g->flags = assured(g->flags, keeps);
	return 0;
}

#endif
