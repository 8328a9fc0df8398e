/* SPDX-License-Identifier: GPL-2.0 */
/*
 * Containers whose networks are all internal. On the mesh network they may
 * query the resolver, and answer clients of their published ports. The
 * node rejects everything else with the error of a host without a route.
 */
#ifndef MESH_INTERNAL_H
#define MESH_INTERNAL_H

#include "packet.h"
#include "icmp.h"
#include "transport.h"

#define DNS_PORT 53

static __always_inline struct endpoint *endpoint(__u32 vni, const struct mesh_addr *addr)
{
	struct more_endpoint_key k = { .bits = 8 * sizeof(k.key), .key = { .vni = vni, .addr = *addr } };
	struct endpoint *e = bpf_map_lookup_elem(&mesh_endpoints, &k.key);

	return e ? e : bpf_map_lookup_elem(&mesh_more_endpoints, &k);
}

/* is_query reports whether the packet is for the node's resolver, which listens at the gateway's address. */
static __always_inline int is_query(struct __sk_buff *skb, __u32 vni, const struct packet *p)
{
	struct endpoint *to = endpoint(vni, &p->dst);
	__be16 port = 0;
	__u32 at = 0;
	int proto;

	if (!to || !(to->flags & ENDPOINT_HOST))
		return 0;
	proto = transport(skb, p->v6, &at);
	if (proto != IPPROTO_UDP && proto != IPPROTO_TCP)
		return 0;
	return !bpf_skb_load_bytes(skb, at + 2, &port, sizeof(port)) && port == bpf_htons(DNS_PORT);
}

/*
 * may_be_query quickly finds packets for the program in mesh_queries, which looks closer. The resolver of
 * containers has an IPv4 address; queries over IPv6 are rare.
 */
static __always_inline int may_be_query(struct __sk_buff *skb)
{
	void *end = (void *)(long)skb->data_end;
	struct iphdr *ip = (void *)(long)skb->data + sizeof(struct ethhdr);
	struct udphdr *udp = (void *)(ip + 1);

	return skb->protocol == bpf_htons(ETH_P_IP) && (void *)(udp + 1) <= end && ip->protocol == IPPROTO_UDP && udp->dest == bpf_htons(DNS_PORT);
}

/*
 * no_way_out drops the packet and answers "network unreachable". ICMP errors are never
 * answered (RFC 1122 3.2.2), and neither are fragments without a transport header.
 */
static __always_inline int no_way_out(struct __sk_buff *skb, const struct packet *p)
{
	struct icmp icmp = { .type = p->v6 ? ICMP6_UNREACHABLE : ICMP_UNREACHABLE }; /* code 0: the network, or no route */
	__u32 at = 0;
	__u8 type = 0;
	int proto = transport(skb, p->v6, &at);

	drop(DROP_INTERNAL);
	if (proto < 0)
		return TC_ACT_SHOT;
	if (proto == (p->v6 ? IPPROTO_ICMPV6 : IPPROTO_ICMP) &&
	    (bpf_skb_load_bytes(skb, at, &type, 1) || type != (p->v6 ? ICMP6_ECHO : ICMP_ECHO)))
		return TC_ACT_SHOT;
	if (p->v6)
		return error6(skb, &p->dst, &p->src, icmp, sizeof(struct ipv6hdr) + 8);
	return error4(skb, &p->dst, &p->src, icmp);
}

#endif
