/* SPDX-License-Identifier: GPL-2.0 */
/*
 * Entries of connections. On the client's side each connection has two: FORWARD for what
 * the client sends to its backend, REVERSE for the answers.
 */
#ifndef MESH_IPVS_FLOW_H
#define MESH_IPVS_FLOW_H

#include "choose.h"
#include "packet.h"
#include "../../../overlay/datapath/bpf/stage/tcp.h"

#define PAUSE_SECONDS 5  /* after this time without a packet, a UDP flow leaves a draining backend */
#define TIME_WAIT_SECONDS 60 /* Linux: TCP_TIMEWAIT_LEN */
#define PORT_TRIES 32
#define PORT_LOWEST 1024

/* The port of a closed connection, to be used if no port is free. The backend may still be in TIME-WAIT. */
struct ended {
	__be16 port;
	__u32 seen;
};

/* Data that does not fit on the stack. Programs on ingress do not interrupt each other. */
struct scratch {
	struct packet p;
	struct flow_key key;
	struct flow_key other;
	struct flow flow;
	struct flow back;
	struct entered_key entered;
	struct flow_key front;   /* see front_of */
	struct flow_key victim;  /* see evict */
	struct flow evicted;     /* ... */
	struct entered_key left; /* ... */
	struct ended ended;      /* see find_port */
	struct queued newest, oldest;
	struct use_key use;
	struct use unused;         /* always zero */
	struct backend_key loaded; /* see count_load */
	struct service_key service; /* what choose looks for */
	struct client_id who;       /* ... for this client */
	struct backend_key chosen;  /* ... and finds */
	struct clients_key judged; /* what note_failure and note_success are about */
	struct mesh_addr client;   /* ... and whose connection it was */
	struct clients nobody; /* always zero */
	struct affinity_key proven;
	struct affinity affinity;
	struct client_key holder; /* whose share a connection or fragment counts for, see holder_of */
	struct flow_key out; /* what leaves for a client, see outwards */
	__u32 quoted_header; /* of an ICMP error: the length of the quoted IP headers */
	__u32 ifindex;  /* where the packet came in; of an answer: its client */
	__u32 layer3;   /* it came in on a device without an Ethernet header */
	__u32 admitted; /* it has passed the host's packet filter */
	__u32 now;      /* see touch */
	__u32 retried;  /* see retried */
	__u32 holds;    /* the number of SYNs for user space */
	__u32 holds_at; /* ... in this second */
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

/*
 * holder_of sets s->holder to whose share an address counts for. A container has one share, however many networks it is on: that of
 * its first address.
 */
static __always_inline void holder_of(struct scratch *s, __u32 vni, const struct mesh_addr *addr)
{
	struct client *c;

	s->holder.vni = vni;
	s->holder.addr = *addr;
	c = bpf_map_lookup_elem(&clients, &s->holder);
	if (c)
		s->holder = c->networks[0];
}

/* from_outside reports whether a connection is from another machine, or through another node. Its source address may be forged. */
static __always_inline int from_outside(__u16 flags)
{
	return (flags & (FLOW_INGRESS | FLOW_FROM_LO | FLOW_FROM_CONTAINER)) == FLOW_INGRESS;
}

/* answer_of sets the key of the answer to a packet that was rewritten by f. */
static __always_inline void answer_of(struct flow_key *k, const struct flow *f, const struct flow_key *from, enum direction d)
{
	__builtin_memset(k, 0, sizeof(*k));
	k->src = f->dst;
	k->dst = f->src;
	k->sport = f->dport;
	k->dport = f->sport;
	k->proto = from->proto;
	k->direction = d;
	k->vni = from->vni;
}

/* has_ended reports whether the TCP connection of a REVERSE entry is closed. Earlier versions have only set the flag. */
static __always_inline int has_ended(const struct flow *f)
{
	return f->flags & FLOW_RESET || is_closed(&f->tracking);
}

/*
 * ports_free reports whether another connection may use the ports of a flow. A closed TCP connection keeps them
 * while the backend may be in TIME-WAIT. The backend then ignores a SYN from the same ports
 * unless its sequence number or timestamp is higher (RFC 6191), which is not certain if the client
 * connected to another address. After a reset there is no TIME-WAIT.
 */
static __always_inline int ports_free(const struct flow *f, __u8 proto)
{
	__s32 idle = now() - f->seen;

	if (proto == IPPROTO_UDP)
		return f->flags & FLOW_CLOSING || idle > IDLE_SECONDS;
	return f->flags & FLOW_RESET || (has_ended(f) && idle > TIME_WAIT_SECONDS);
}

/* longest_ended keeps in best the connection that was closed first. Live connections are not considered. */
static __always_inline void longest_ended(struct ended *best, const struct flow *f, __be16 port)
{
	if (!has_ended(f) || (best->port && best->seen <= f->seen))
		return;
	best->port = port;
	best->seen = f->seen;
}

static __always_inline __be16 random_port(void)
{
	return bpf_htons(PORT_LOWEST + bpf_get_prandom_u32() % (65536 - PORT_LOWEST));
}

/* back_of sets s->other and s->back to the REVERSE entry of s->key and s->flow. */
static __always_inline void back_of(struct scratch *s)
{
	answer_of(&s->other, &s->flow, &s->key, REVERSE);
	__builtin_memset(&s->back, 0, sizeof(s->back));
	s->back.src = s->key.dst;
	s->back.sport = s->key.dport;
	s->back.dst = s->key.src;
	s->back.dport = s->key.sport;
	s->back.backend_port = s->flow.backend_port;
	s->back.flags = s->flow.flags;
	s->back.ifindex = s->flow.ifindex;
	s->back.service = s->flow.service;
	s->back.seen = s->flow.seen;
}

static __always_inline int is_back_of(const struct flow *have, const struct scratch *s)
{
	return same_addr(&have->entry, &s->back.entry) && same_addr(&have->src, &s->back.src) && same_addr(&have->dst, &s->back.dst) &&
	       have->sport == s->back.sport && have->dport == s->back.dport;
}

/* count_load changes the number of TCP connections of the backend of a FORWARD entry. */
static __always_inline void count_load(struct scratch *s, const struct flow *f, __s32 by)
{
	__s32 *n;

	s->loaded.service = f->service;
	s->loaded.addr = f->dst;
	s->loaded.port = f->backend_port;
	n = bpf_map_lookup_elem(&loads, &s->loaded);
	if (n)
		__sync_fetch_and_add(n, by);
}

#endif
