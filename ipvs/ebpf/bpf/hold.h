/* SPDX-License-Identifier: GPL-2.0 */
/* Connections that wait for a backend. User space gets their SYN, and later returns it through lo with a mark: see ../hold.go. */
#ifndef MESH_IPVS_HOLD_H
#define MESH_IPVS_HOLD_H

#include "answer.h"

#define RETRY_MARK 0x6d747279
#define RESET_MARK 0x6d727374
#define HOLDS_PER_SECOND 2048 /* from outside, for each CPU */

struct syn {
	struct service_key service;
	struct flow_key flow;
	/* The priority with which it returns: that of ask_filter, the device of a container, or zero for the node. */
	__u32 origin;
	__u8 macs[2 * ETH_ALEN];
	__u8 tcp[60];
};

static __always_inline int flooded(struct scratch *s)
{
	__u32 t = now();

	if (s->holds_at != t)
		s->holds = 0;
	s->holds_at = t;
	return ++s->holds > HOLDS_PER_SECOND;
}

/*
 * hold reports whether the packet waits for a backend of s->service. If user space has no room for it, the client repeats it.
 * Verified by itself, see choose.
 */
__noinline int hold(struct __sk_buff *skb, __u32 from)
{
	struct scratch *s = get_scratch();
	struct service *service;
	struct syn *syn;
	__u64 length;

	if (!s || !opens(&s->p))
		return 0;
	service = bpf_map_lookup_elem(&services, &s->service);
	if (!service || !(service->local & SERVICE_HOLD))
		return 0;
	if ((!from && flooded(s)) || bpf_ringbuf_query(&suspects, BPF_RB_AVAIL_DATA) > REPORT_BYTES * 7 / 8) /* the rest is for suspects */
		return 1;
	syn = bpf_ringbuf_reserve(&suspects, sizeof(*syn), 0);
	if (!syn)
		return 1;
	syn->service = s->service;
	syn->flow = s->key;
	syn->origin = from & FLOW_FROM_CONTAINER ? skb->ifindex : 0;
	if (!from)
		syn->origin = ADMIT | (s->layer3 ? ADMIT_LAYER3 : 0) | (s->ifindex & ADMIT_IFINDEX);
	length = s->p.tcp_header & 60;
	asm volatile("" : "+r"(length)); /* the verifier must see the test on this register */
	if (length < sizeof(struct tcphdr) || bpf_skb_load_bytes(skb, s->p.l4, syn->tcp, length) ||
	    bpf_skb_load_bytes(skb, 0, syn->macs, sizeof(syn->macs)))
		bpf_ringbuf_discard(syn, 0);
	else
		bpf_ringbuf_submit(syn, 0);
	return 1;
}

/* retried returns the flags for the connection of a SYN that user space repeats, or zero. It removes the mark, which could affect routing. */
static __always_inline __u16 retried(struct __sk_buff *skb)
{
	if (skb->mark != RETRY_MARK)
		return 0;
	skb->mark = 0;
	return FLOW_HELD | FLOW_LATE;
}

/* container_of_syn returns the device of the container whose SYN has returned, or zero. */
static __always_inline __u32 container_of_syn(const struct __sk_buff *skb)
{
	return skb->priority & ADMIT_MASK ? 0 : skb->priority;
}

/* syn_to_reset replaces the packet by its reset, and sets s->out. Verified by itself, see choose. */
__noinline int syn_to_reset(struct __sk_buff *skb)
{
	struct scratch *s = get_scratch();

	if (!s || parse(skb, &s->p, 0))
		return -1;
	answer_to(&s->out, &s->p, 0, REVERSE);
	return into_reset(skb, &s->p, 0);
}

/* give_up resets the client of a SYN that has returned. */
static __always_inline int give_up(struct __sk_buff *skb)
{
	struct scratch *s = get_scratch();

	skb->mark = 0;
	drop(DROP_NO_BACKEND);
	if (!s || syn_to_reset(skb))
		return TC_ACT_SHOT;
	if (container_of_syn(skb))
		return bpf_redirect(skb->priority, 0);
	s->flow.flags = skb->priority ? 0 : FLOW_FROM_LO;
	s->flow.ifindex = skb->priority & ADMIT_IFINDEX;
	skb->priority = 0;
	return to_client(skb, s, &s->flow, MESH_BALANCE_LOCAL);
}

#endif
