/* SPDX-License-Identifier: GPL-2.0 */
/*
 * ICMP errors (RFC 792, RFC 4443) in answer to containers' packets. The overlay
 * and its stages share this header. An error replaces the packet. error4
 * and error6 send it through the device that the packet arrived on.
 */
#ifndef MESH_ICMP_H
#define MESH_ICMP_H

#include "hook.h"

struct icmp {
	__u8 type;
	__u8 code;
	__u16 checksum;
	__u32 rest;
};

#define ICMP_ECHO_REPLY 0
#define ICMP_UNREACHABLE 3
#define ICMP_ECHO 8
#define ICMP_TIME_EXCEEDED 11
#define ICMP_PARAMETER 12
#define ICMP6_UNREACHABLE 1
#define ICMP6_TOO_BIG 2
#define ICMP6_PARAMETER 4 /* the last type of error */
#define ICMP6_ECHO 128
#define ICMP6_ECHO_REPLY 129

/* Codes of "unreachable". */
#define ICMP_PORT 3
#define ICMP_TOO_BIG 4
#define ICMP_PROHIBITED 13
#define ICMP6_PROHIBITED 1
#define ICMP6_PORT 4

static __always_inline __u16 fold(__u32 sum)
{
	sum = (sum & 0xffff) + (sum >> 16);
	sum = (sum & 0xffff) + (sum >> 16);
	return ~sum;
}

static __always_inline int swap_macs(struct __sk_buff *skb)
{
	struct ethhdr eth;
	__u8 mac[ETH_ALEN];

	if (bpf_skb_load_bytes(skb, 0, &eth, sizeof(eth)))
		return -1;
	__builtin_memcpy(mac, eth.h_dest, ETH_ALEN);
	__builtin_memcpy(eth.h_dest, eth.h_source, ETH_ALEN);
	__builtin_memcpy(eth.h_source, mac, ETH_ALEN);
	return bpf_skb_store_bytes(skb, 0, &eth, sizeof(eth), 0);
}

#define MOST_PADDING 1280 /* shortcut.h unwraps no longer packets */

/*
 * resize makes room for a frame that replaces the packet, whose MACs it keeps. It returns non-zero if that fails.
 *
 * The kernel does not change the tail of a packet that shortcut.h has unwrapped behind a veth pair, since it still counts as
 * encapsulated. Surplus bytes are padding then. They must be zero, since a device that completes the checksum includes them.
 */
__noinline int resize(struct __sk_buff *skb, __u32 length)
{
	__u32 end = skb->len;
	__u64 zeros[4] = {};

	if (!bpf_skb_change_tail(skb, length, 0))
		return 0;
	if (end < length)
		return -1;
	for (int i = 0; i < MOST_PADDING / sizeof(zeros) && end > length; i++) {
		end -= sizeof(zeros);
		if (bpf_skb_store_bytes(skb, end, zeros, sizeof(zeros), 0))
			return -1;
	}
	return end > length;
}

/* More than the headers before a transport header, and a small step after that. */
#define PAST_HEADERS 128
#define SECOND_STEP 4

/*
 * cancel_offload withdraws a packet's request that the device completes its TCP or UDP checksum (CHECKSUM_PARTIAL). Merged packets and
 * those of containers have one. The device would write that checksum into the ICMP error that replaces the packet.
 *
 * No helper does this. But the kernel drops the request when the transport header is removed, as for the outer one of a tunnel.
 * Before Linux 6.1.3, it notices that only at the next removal. The packet keeps its MACs, and loses all else.
 */
__noinline int cancel_offload(struct __sk_buff *skb)
{
	bpf_skb_change_tail(skb, ETH_HLEN + PAST_HEADERS + SECOND_STEP + sizeof(struct ipv6hdr), 0);
	if (skb->len < ETH_HLEN + PAST_HEADERS + SECOND_STEP + sizeof(struct ipv6hdr))
		return 0; /* see resize */
	if (bpf_skb_adjust_room(skb, -PAST_HEADERS, BPF_ADJ_ROOM_MAC, 0) || bpf_skb_adjust_room(skb, -SECOND_STEP, BPF_ADJ_ROOM_MAC, 0))
		return -1;
	return bpf_skb_adjust_room(skb, PAST_HEADERS + SECOND_STEP, BPF_ADJ_ROOM_MAC, 0); /* the offsets of the headers are right again */
}

/* ip_header fills in the IPv4 header of an answer. length is that of the whole packet. */
static __always_inline void ip_header(struct iphdr *ip, const struct mesh_addr *from, const struct mesh_addr *to, __u8 proto, __u16 length)
{
	__builtin_memset(ip, 0, sizeof(*ip));
	ip->version = 4;
	ip->ihl = 5;
	ip->tot_len = bpf_htons(length);
	ip->frag_off = bpf_htons(0x4000);
	ip->ttl = 64;
	ip->protocol = proto;
	ip->saddr = from->w[3];
	ip->daddr = to->w[3];
	ip->check = fold(bpf_csum_diff(0, 0, (__be32 *)ip, sizeof(*ip), 0));
}

/* ip6_header fills in the IPv6 header of an answer. length is that of the payload. */
static __always_inline void ip6_header(struct ipv6hdr *ip, const struct mesh_addr *from, const struct mesh_addr *to, __u8 proto, __u16 length)
{
	__builtin_memset(ip, 0, sizeof(*ip));
	ip->version = 6;
	ip->payload_len = bpf_htons(length);
	ip->nexthdr = proto;
	ip->hop_limit = 64;
	__builtin_memcpy(&ip->saddr, from, 16);
	__builtin_memcpy(&ip->daddr, to, 16);
}

struct pseudo6 { /* RFC 8200 8.1 */
	struct mesh_addr src;
	struct mesh_addr dst;
	__be32 length;
	__be32 proto;
};

static __always_inline __u32 pseudo6_sum(const struct mesh_addr *from, const struct mesh_addr *to, __u8 proto, __u16 length)
{
	struct pseudo6 pseudo = { .src = *from, .dst = *to, .length = bpf_htonl(length), .proto = bpf_htonl(proto) };

	return bpf_csum_diff(0, 0, (__be32 *)&pseudo, sizeof(pseudo), 0);
}

struct unreachable {
	struct iphdr ip;
	struct icmp icmp;
	__u8 quote[sizeof(struct iphdr) + 8];
} __attribute__((packed, aligned(4)));

#define FRAGMENT6 8 /* bytes of the IPv6 fragment header */

struct unreachable6 {
	struct ipv6hdr ip;
	struct icmp icmp;
	__u8 quote[sizeof(struct ipv6hdr) + FRAGMENT6 + 8];
} __attribute__((packed, aligned(4)));

/* into_error6 replaces the packet by an ICMPv6 error that quotes its first bytes. It returns non-zero if that fails. */
static __always_inline int into_error6(struct __sk_buff *skb, const struct mesh_addr *from, const struct mesh_addr *to, struct icmp icmp, const __u32 quote)
{
	const __u32 length = sizeof(struct icmp) + quote;
	struct unreachable6 u;

	if (bpf_skb_load_bytes(skb, ETH_HLEN, u.quote, quote))
		return -1;
	ip6_header(&u.ip, from, to, IPPROTO_ICMPV6, length);
	u.icmp = icmp;
	u.icmp.checksum = fold(bpf_csum_diff(0, 0, (__be32 *)&u.icmp, length, pseudo6_sum(from, to, IPPROTO_ICMPV6, length)));
	if (cancel_offload(skb) || resize(skb, ETH_HLEN + sizeof(u.ip) + length) || swap_macs(skb))
		return -1;
	return bpf_skb_store_bytes(skb, ETH_HLEN, &u, sizeof(u.ip) + length, 0);
}

/* into_error4 replaces the packet by an ICMP error that quotes its header and 8 more bytes. It returns non-zero if that fails. */
static __always_inline int into_error4(struct __sk_buff *skb, const struct mesh_addr *from, const struct mesh_addr *to, struct icmp icmp)
{
	struct unreachable u;

	if (bpf_skb_load_bytes(skb, ETH_HLEN, u.quote, sizeof(u.quote)))
		return -1;
	ip_header(&u.ip, from, to, IPPROTO_ICMP, sizeof(u));
	u.icmp = icmp;
	u.icmp.checksum = fold(bpf_csum_diff(0, 0, (__be32 *)&u.icmp, sizeof(u) - sizeof(u.ip), 0));
	if (cancel_offload(skb) || resize(skb, ETH_HLEN + sizeof(u)) || swap_macs(skb))
		return -1;
	return bpf_skb_store_bytes(skb, ETH_HLEN, &u, sizeof(u), 0);
}

static __always_inline int error6(struct __sk_buff *skb, const struct mesh_addr *from, const struct mesh_addr *to, struct icmp icmp, const __u32 quote)
{
	return into_error6(skb, from, to, icmp, quote) ? TC_ACT_SHOT : bpf_redirect(skb->ifindex, 0);
}

static __always_inline int error4(struct __sk_buff *skb, const struct mesh_addr *from, const struct mesh_addr *to, struct icmp icmp)
{
	return into_error4(skb, from, to, icmp) ? TC_ACT_SHOT : bpf_redirect(skb->ifindex, 0);
}

#endif
