/* SPDX-License-Identifier: GPL-2.0 */
/* Finds the connection that an ICMP error is about (RFC 792, RFC 4443). */
#ifndef MESH_STAGE_QUOTED_H
#define MESH_STAGE_QUOTED_H

#include "packet.h"

static __always_inline int is_error(const struct packet *p)
{
	if (!is_icmp(p) || p->later || p->first)
		return 0;
	if (p->v6)
		return p->icmp_type >= ICMP6_UNREACHABLE && p->icmp_type <= ICMP6_PARAMETER;
	return p->icmp_type == ICMP_UNREACHABLE || p->icmp_type == ICMP_TIME_EXCEEDED || p->icmp_type == ICMP_PARAMETER;
}

static __always_inline __u32 quoted4(struct __sk_buff *skb, __u32 at, struct flow_key *k)
{
	struct iphdr ip;

	if (bpf_skb_load_bytes(skb, at, &ip, sizeof(ip)) || ip.version != 4 || ip.ihl != 5 || ip.frag_off & bpf_htons(FRAGMENT_OFFSET))
		return 0;
	k->src = v4_mapped(ip.daddr);
	k->dst = v4_mapped(ip.saddr);
	k->proto = ip.protocol;
	return sizeof(ip);
}

static __always_inline __u32 quoted6(struct __sk_buff *skb, __u32 at, struct flow_key *k)
{
	struct extension fragment;
	struct ipv6hdr ip;

	if (bpf_skb_load_bytes(skb, at, &ip, sizeof(ip)) || ip.version != 6)
		return 0;
	__builtin_memcpy(&k->src, &ip.daddr, sizeof(k->src));
	__builtin_memcpy(&k->dst, &ip.saddr, sizeof(k->dst));
	k->proto = ip.nexthdr;
	if (ip.nexthdr != IPPROTO_FRAGMENT)
		return sizeof(ip);
	if (bpf_skb_load_bytes(skb, at + sizeof(ip), &fragment, sizeof(fragment)) || fragment.fragment & bpf_htons(FRAGMENT6_OFFSET))
		return 0; /* only the first one has ports */
	k->proto = fragment.next;
	return sizeof(ip) + sizeof(fragment);
}

/*
 * quoted sets k to the key of an answer to the packet that the error p quotes, without the direction. It returns the length of the
 * quoted IP headers, or zero if it cannot read them.
 */
static __always_inline __u32 quoted(struct __sk_buff *skb, const struct packet *p, struct flow_key *k, __u32 vni)
{
	__u32 at = p->l4 + sizeof(struct icmp), length;
	struct ports ports = {};
	struct echo echo;

	__builtin_memset(k, 0, sizeof(*k));
	length = p->v6 ? quoted6(skb, at, k) : quoted4(skb, at, k);
	if (!length)
		return 0;
	if (k->proto == IPPROTO_TCP || k->proto == IPPROTO_UDP) {
		if (bpf_skb_load_bytes(skb, at + length, &ports, sizeof(ports)))
			return 0;
	} else if (k->proto == p->proto) {
		if (bpf_skb_load_bytes(skb, at + length, &echo, sizeof(echo)))
			return 0;
		ports = echo_ports(&echo, p->v6);
	}
	k->sport = ports.dest;
	k->dport = ports.source;
	k->vni = vni;
	return length;
}

#endif
