/* SPDX-License-Identifier: GPL-2.0 */
/*
 * Answers of the load balancer itself: echo replies of VIPs, TCP resets, and ICMP errors. They leave by the
 * device on which the packet came in.
 */
#ifndef MESH_IPVS_REFUSE_H
#define MESH_IPVS_REFUSE_H

#include "../../../overlay/datapath/bpf/stage/refuse.h"
#include "related.h"

/* to_sender sends the packet out of the device on which it came in. Inlined, clang may keep a pointer into skb, which the verifier refuses. */
__noinline int to_sender(struct __sk_buff *skb)
{
	return bpf_redirect(skb->ifindex, 0);
}

static __always_inline int swap_addrs(struct __sk_buff *skb, const struct packet *p)
{
	__be32 addrs[2] = { p->dst.w[3], p->src.w[3] };

	if (!p->v6)
		return bpf_skb_store_bytes(skb, L3 + offsetof(struct iphdr, saddr), addrs, 8, 0);
	if (bpf_skb_store_bytes(skb, L3 + offsetof(struct ipv6hdr, saddr), &p->dst, 16, 0))
		return -1;
	return bpf_skb_store_bytes(skb, L3 + offsetof(struct ipv6hdr, daddr), &p->src, 16, 0);
}

/* echo_reply turns an echo request into its reply. Swapping the addresses does not change the checksums. */
static __always_inline int echo_reply(struct __sk_buff *skb, const struct packet *p)
{
	__u8 from = p->v6 ? ICMP6_ECHO : ICMP_ECHO, type = p->v6 ? ICMP6_ECHO_REPLY : ICMP_ECHO_REPLY;

	if (swap_macs(skb) || swap_addrs(skb, p))
		return drop(DROP_REWRITE);
	if (!p->later) {
		if (bpf_l4_csum_replace(skb, p->l4 + 2, bpf_htons(from << 8), bpf_htons(type << 8), 2) ||
		    bpf_skb_store_bytes(skb, p->l4, &type, 1, 0))
			return drop(DROP_REWRITE);
	}
	return bpf_redirect(skb->ifindex, 0);
}

/* reset answers with a TCP reset. */
static __always_inline int reset(struct __sk_buff *skb, const struct packet *p, enum drop_reason reason)
{
	drop(reason);
	return into_reset(skb, p, 0) ? TC_ACT_SHOT : bpf_redirect(skb->ifindex, 0);
}

/* unreachable answers a datagram with "port unreachable". */
static __always_inline int unreachable(struct __sk_buff *skb, const struct packet *p)
{
	drop(DROP_NO_BACKEND);
	return into_unreachable(skb, p, p->v6 ? ICMP6_PORT : ICMP_PORT) ? TC_ACT_SHOT : bpf_redirect(skb->ifindex, 0);
}

/* limit_for returns the length of the longest packet that reaches other nodes, or 0 if any does. The minimum for IPv6 is 1280 (RFC 8200 5). */
static __always_inline __u32 limit_for(const struct packet *p)
{
	struct node *n = this_node();

	if (!n || !n->limit)
		return 0;
	return p->v6 && n->limit < 1280 ? 1280 : n->limit;
}

/*
 * into_too_big turns a packet into an ICMP error with the path MTU for its sender (RFC 1191, RFC 8201). It returns non-zero if that is not
 * possible. It does so also for IPv4 packets that may be fragmented: no node behind this one fragments them, and senders accept the error.
 */
static __always_inline int into_too_big(struct __sk_buff *skb, const struct packet *p, const struct mesh_addr *src, const struct mesh_addr *dst, __u32 limit)
{
	struct icmp icmp = {};

	drop(DROP_TOO_BIG);
	icmp.rest = bpf_htonl(limit);
	if (p->v6) {
		icmp.type = ICMP6_TOO_BIG;
		return into_error6(skb, dst, src, icmp, sizeof(struct ipv6hdr) + FRAGMENT6 + 8);
	}
	if (p->later) /* without ports, the sender cannot assign the error; it gets one for the first fragment */
		return -1;
	icmp.type = ICMP_UNREACHABLE;
	icmp.code = ICMP_TOO_BIG;
	return into_error4(skb, dst, src, icmp);
}

static __always_inline int too_big(struct __sk_buff *skb, const struct packet *p, __u32 limit)
{
	return into_too_big(skb, p, &p->src, &p->dst, limit) ? TC_ACT_SHOT : to_sender(skb);
}

#endif
