/* SPDX-License-Identifier: GPL-2.0 */
/*
 * The connections that were allowed. Each has one entry for a container, whose key has the container as its source.
 *
 * A connection without its entry is reset, and the kernel evicts idle ones first. So the table must not fill up: a TCP connection leaves
 * it with its last packet, and meshd removes what has expired (../sweep.go).
 */
#ifndef MESH_POLICY_FLOWS_H
#define MESH_POLICY_FLOWS_H

#include "rules.h"

#define IDLE_SECONDS 120 /* RFC 4787 REQ-5 */

/* Flags beside those of keys.h. FLOW_CLOSING stands for a reset that may be forged, or for the FIN of both ends. */
#define FLOW_INBOUND 1  /* the far end has opened it */
#define FLOW_OUTSIDE 2  /* ... which may have forged its address */
#define FLOW_OF_NODE 4  /* ... which is a process of a node */
#define FLOW_ENDED 16   /* by meshd */
#define FLOW_COUNTED 32 /* in the shares; entries that meshd has made are not */

enum half_state {
	OPEN = 0,
	FIN_SENT = 1,
	FIN_ACKED = 2,
};

/* One direction of a TCP connection. Processors write the two at the same time, so they share no word. */
struct half {
	__u32 awaited; /* the acknowledgement of its SYN|ACK, and later of its FIN */
	__u32 state;
};

struct flow {
	__u32 flags;
	__u32 seen; /* seconds since boot */
	struct half out, in;
};

struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, 2 * 65536 + 32768); /* the window and the ring of table.h */
	__type(key, struct flow_key);
	__type(value, struct flow);
	PINNED;
} flows SEC(".maps");

/* The packet at hand. The programs do not interrupt each other. */
struct scratch {
	struct packet p;
	struct flow_key key;
	struct flow flow;
	__u32 inbound; /* the packet is for the container */
	__u32 hand;
};

struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, struct scratch);
} scratch SEC(".maps");

static __always_inline struct scratch *get_scratch(void)
{
	__u32 zero = 0;

	return bpf_map_lookup_elem(&scratch, &zero);
}

#include "../../../datapath/bpf/stage/table.h"

/* hash_of_client counts an IPv6 /64 network outside as one client, and the node, which calls for all visitors, as one for each container. */
static __always_inline __u32 hash_of_client(const struct flow_key *k, __u32 flags, __u32 salt)
{
	if (!(flags & FLOW_INBOUND) || flags & FLOW_OF_NODE)
		return hash_of(salt ^ (flags & FLOW_OF_NODE), &k->src);
	if (flags & FLOW_OUTSIDE && !is_v4(&k->dst))
		return mixed(mixed(salt, k->dst.w[0]), k->dst.w[1]);
	return hash_of(~salt, &k->dst);
}

/* TCP has its own share, since only its entries are given back. */
static __always_inline __u32 client_of(struct scratch *s, const struct flow *f, __u32 salt)
{
	return mixed(hash_of_client(&s->key, f->flags, salt), s->key.proto == IPPROTO_TCP);
}

static __always_inline void evict(struct scratch *s, const struct flow_key *k, const struct flow *f)
{
	bpf_map_delete_elem(&flows, k);
}

/* seconds is a cheaper now, which may be a tick behind. */
static __always_inline __u32 seconds(void)
{
	return bpf_ktime_get_coarse_ns() / 1000000000;
}

/* flow_of returns the entry of a connection, unless it has expired. */
static __always_inline struct flow *flow_of(const struct flow_key *k)
{
	struct flow *f = bpf_map_lookup_elem(&flows, k);

	return f && (k->proto == IPPROTO_TCP || (__s32)(seconds() - f->seen) <= IDLE_SECONDS) ? f : NULL;
}

static __always_inline int from_client(const struct scratch *s, const struct flow *f)
{
	return s->inbound == (f->flags & FLOW_INBOUND);
}

/* origin_of returns the flags of a connection that the packet opens. */
static __always_inline __u32 origin_of(const struct scratch *s, const struct pair *pair)
{
	if (!s->inbound)
		return 0;
	if (!is_external(pair))
		return FLOW_INBOUND;
	return FLOW_INBOUND | (pair->flags & PAIR_NODE ? FLOW_OF_NODE : FLOW_OUTSIDE);
}

/* track makes the entry of the connection at hand. It returns non-zero if that fails. */
__noinline int track(__u32 origin)
{
	struct scratch *s = get_scratch();

	if (!s)
		return -1;
	s->flow = (struct flow){ .flags = origin | FLOW_COUNTED, .seen = seconds() };
	s->flow.flags |= make_room(1, origin & FLOW_OUTSIDE);
	return bpf_map_update_elem(&flows, &s->key, &s->flow, BPF_ANY);
}

static __always_inline void give_back(struct usage *u)
{
	__u32 entries = u ? *(volatile __u32 *)&u->entries : 0;

	if (entries)
		u->entries = entries - 1;
}

/* forget removes the entry of the connection at hand, which has these flags, from the table and from the shares. */
__noinline int forget(__u32 flags)
{
	struct usage_clock *clock = clock_of_usage();
	struct scratch *s = get_scratch();
	__u32 unassured = UNASSURED;

	if (!s || !clock || bpf_map_delete_elem(&flows, &s->key) || !(flags & FLOW_COUNTED) || flags & FLOW_BEYOND)
		return 0;
	s->flow.flags = flags;
	if (!(flags & FLOW_OUTSIDE) || (flags & (FLOW_ASSURED | FLOW_REPLACEABLE)) == FLOW_ASSURED)
		give_back(usage_of(s, &s->flow, clock->salt, OWN));
	if (flags & FLOW_REPLACEABLE)
		return 0;
	if (flags & FLOW_OUTSIDE)
		give_back(usage_of(s, &s->flow, clock->salt, CLAIMED));
	if (!(flags & FLOW_ASSURED))
		give_back(bpf_map_lookup_elem(&usages, &unassured));
	__sync_fetch_and_add(&clock->made, -1);
	return 0;
}

__noinline int assure(struct flow *f)
{
	struct scratch *s = get_scratch();

	if (s && f)
		f->flags = assured(f->flags, settle(s, f, 1, f->flags & FLOW_OUTSIDE));
	return 0;
}

/* note_reset keeps the entry if somebody outside may have guessed the ports. Only the container checks the sequence number. */
static __always_inline void note_reset(const struct scratch *s, struct flow *f)
{
	if (s->inbound && s->key.vni == INGRESS(state) && (f->flags & (FLOW_ASSURED | FLOW_OF_NODE)) == FLOW_ASSURED)
		f->flags |= FLOW_CLOSING;
	else
		forget(f->flags);
}

/* note_segment follows a TCP connection until both FINs are acknowledged. Before that, data may be sent again. */
static __always_inline void note_segment(const struct scratch *s, struct flow *f)
{
	struct half *own = s->inbound ? &f->in : &f->out, *other = s->inbound ? &f->out : &f->in;
	const struct packet *p = &s->p;
	int acknowledges = p->tcp_flags & TCP_ACK && other->awaited && other->awaited == bpf_ntohl(p->ack);

	if (!(f->flags & FLOW_ASSURED)) {
		if (accepts(p))
			own->awaited = bpf_ntohl(p->seq) + 1;
		else if (from_client(s, f) ? acknowledges : may_assure(p, BACKEND))
			assure(f);
	}
	if (p->tcp_flags & TCP_FIN && own->state == OPEN) {
		own->awaited = bpf_ntohl(p->seq) + (p->length + L3 - p->l4 - p->tcp_header) + 1;
		own->state = FIN_SENT;
	}
	if (acknowledges && other->state == FIN_SENT)
		other->state = FIN_ACKED;
	if (own->state == FIN_ACKED && other->state == FIN_ACKED)
		forget(f->flags);
	else if (own->state != OPEN && other->state != OPEN)
		f->flags |= FLOW_CLOSING;
	else if (f->flags & FLOW_CLOSING && !s->inbound)
		f->flags &= ~FLOW_CLOSING; /* the container has ignored the reset */
}

/* touch notes a packet of a connection. To spare the shared cache line, it writes only what has changed. */
static __always_inline void touch(const struct scratch *s, struct flow *f)
{
	__u32 t = seconds();

	if (f->seen != t)
		f->seen = t;
	if (s->p.proto != IPPROTO_TCP) {
		if (!(f->flags & FLOW_ASSURED) && !from_client(s, f))
			assure(f);
	} else if (s->p.tcp_flags & TCP_RST) {
		note_reset(s, f);
	} else {
		note_segment(s, f);
	}
}

#endif
