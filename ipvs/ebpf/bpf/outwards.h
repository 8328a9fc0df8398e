/* SPDX-License-Identifier: GPL-2.0 */
/* Routing of answers to clients of published ports, by the kernel's routing tables and rules. */
#ifndef MESH_IPVS_OUTWARDS_H
#define MESH_IPVS_OUTWARDS_H

#include "refuse.h"

#define AF_INET 2
#define AF_INET6 10
#define LO_IFINDEX 1 /* in every network namespace */

/* to_self redirects the packet to the ingress of lo. */
static __always_inline int to_self(struct __sk_buff *skb)
{
	__u8 none[2 * ETH_ALEN] = {};

	if (bpf_skb_store_bytes(skb, 0, none, sizeof(none), 0))
		return drop(DROP_REWRITE);
	bpf_skb_change_type(skb, PACKET_HOST);
	return bpf_redirect(LO_IFINDEX, BPF_F_INGRESS);
}

/*
 * Without a next hop, bpf_redirect_neigh replaces the packet's route. Kernels before late 2025 do not free the former one, and every
 * packet from the tunnel has its metadata there. So such a packet first passes the ingress of lo, which frees that. It has this mark
 * meanwhile, and its device in place of the source MAC.
 */
#define LEAVING_MARK 0x6d6c6576

static __always_inline int leave_by(struct __sk_buff *skb, __u32 ifindex)
{
	int sent = to_self(skb);

	skb->mark = LEAVING_MARK;
	return bpf_skb_store_bytes(skb, ETH_ALEN, &ifindex, sizeof(ifindex), 0) ? drop(DROP_REWRITE) : sent;
}

/* leave sends a packet of leave_by on. */
static __always_inline int leave(struct __sk_buff *skb)
{
	__u32 ifindex = 0;

	skb->mark = 0;
	bpf_skb_load_bytes(skb, ETH_ALEN, &ifindex, sizeof(ifindex));
	return bpf_redirect_neigh(ifindex, 0, 0, 0);
}

/*
 * too_long sends the task an ICMP error with the MTU of the path to its client. The error enters on lo, and reaches the task like one from a
 * router. This function and outwards are verified by themselves, see choose. Neither calls the other: their stacks together would be too large.
 */
__noinline int too_long(struct __sk_buff *skb, __u32 limit)
{
	struct scratch *s = get_scratch();

	if (!s || into_too_big(skb, &s->p, &s->out.src, &s->out.dst, limit))
		return TC_ACT_SHOT;
	return to_self(skb);
}

/* sent_length returns the length of the packet on the wire. A packet that was merged from several (GRO) leaves as several. */
static __always_inline __u32 sent_length(struct __sk_buff *skb, const struct packet *p)
{
	if (!skb->gso_size)
		return p->length;
	return p->l4 - L3 + (p->proto == IPPROTO_TCP ? p->tcp_header : sizeof(struct udphdr)) + skb->gso_size;
}

/*
 * outwards sends an answer, whose addresses and ports are in s->out, to a client that came in by the device s->ifindex. It looks up the
 * route in the routing domain (VRF) of that device. If the lookup fails, the answer leaves by that device. Returns a negative number if the
 * packet is too long for the route: the route's MTU, negated. The caller then calls too_long.
 */
__noinline int outwards(struct __sk_buff *skb)
{
	struct bpf_fib_lookup fib = {};
	struct bpf_redir_neigh hop = {};
	struct scratch *s = get_scratch();
	int found;

	if (!s)
		return TC_ACT_SHOT;
	fib.ifindex = s->ifindex;
	fib.l4_protocol = s->out.proto;
	fib.sport = s->out.sport;
	fib.dport = s->out.dport;
	fib.tot_len = sent_length(skb, &s->p);
	if (s->p.v6) {
		fib.family = AF_INET6;
		__builtin_memcpy(fib.ipv6_src, &s->out.src, sizeof(fib.ipv6_src));
		__builtin_memcpy(fib.ipv6_dst, &s->out.dst, sizeof(fib.ipv6_dst));
	} else {
		fib.family = AF_INET;
		fib.ipv4_src = s->out.src.w[3];
		fib.ipv4_dst = s->out.dst.w[3];
	}
	found = bpf_fib_lookup(skb, &fib, sizeof(fib), 0);
	if (found == BPF_FIB_LKUP_RET_FRAG_NEEDED)
		return -(int)fib.mtu_result;
	if (found == BPF_FIB_LKUP_RET_BLACKHOLE || found == BPF_FIB_LKUP_RET_UNREACHABLE || found == BPF_FIB_LKUP_RET_PROHIBIT)
		return TC_ACT_SHOT; /* a route says so (ip-route(8)) */
	/* bpf_redirect_neigh replaces the MACs without updating the sum, up to Linux 7.2. A client behind a veth pair would use that sum. */
	if (!skb->gso_size && has_sum(skb))
		forget_sum(skb);
	if (found != BPF_FIB_LKUP_RET_SUCCESS && found != BPF_FIB_LKUP_RET_NO_NEIGH)
		return leave_by(skb, s->ifindex);
	hop.nh_family = fib.family;
	__builtin_memcpy(hop.ipv6_nh, fib.ipv6_dst, sizeof(hop.ipv6_nh));
	return bpf_redirect_neigh(fib.ifindex, &hop, sizeof(hop), 0);
}

#endif
