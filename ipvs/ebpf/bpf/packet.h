/* SPDX-License-Identifier: GPL-2.0 */
/* Rewriting of IPv4 and IPv6 packets. */
#ifndef MESH_IPVS_PACKET_H
#define MESH_IPVS_PACKET_H

#include "../../../overlay/datapath/bpf/stage/packet.h"
#include "maps.h"

static __always_inline int drop(enum drop_reason reason)
{
	__u32 key = reason;
	__u64 *count = bpf_map_lookup_elem(&drops, &key);

	if (count)
		(*count)++;
	return TC_ACT_SHOT;
}

/* checksum_of returns the offset of the transport checksum, or 0 if the packet has none. */
static __always_inline int checksum_of(const struct packet *p)
{
	if (p->later)
		return 0;
	return p->l4 + (p->proto == IPPROTO_TCP ? 16 : 6);
}

/* A UDP checksum of zero means that there is none, and must stay zero (RFC 768). */
static __always_inline __u64 checksum_flags(const struct packet *p)
{
	return p->proto == IPPROTO_UDP ? BPF_F_MARK_MANGLED_0 : 0;
}

static __always_inline int set_addr(struct __sk_buff *skb, const struct packet *p, int off, __be32 from, __be32 to)
{
	int sum = checksum_of(p);

	if (from == to)
		return 0;
	if (sum && bpf_l4_csum_replace(skb, sum, from, to, checksum_flags(p) | BPF_F_PSEUDO_HDR | 4))
		return -1;
	if (bpf_l3_csum_replace(skb, L3 + offsetof(struct iphdr, check), from, to, 4))
		return -1;
	return bpf_skb_store_bytes(skb, off, &to, 4, 0);
}

/* has_sum reports whether the kernel keeps a sum of the whole packet (CHECKSUM_COMPLETE), which must follow each change. */
static __always_inline int has_sum(struct __sk_buff *skb)
{
	return bpf_csum_update(skb, 0) >= 0;
}

/* forget_sum makes the kernel forget that sum. Only a change of the length has this effect. It returns non-zero for a packet that is too long. */
static __always_inline int forget_sum(struct __sk_buff *skb)
{
	__u32 length = skb->len;

	return bpf_skb_change_tail(skb, length + 1, 0) || bpf_skb_change_tail(skb, length, 0);
}

/*
 * sum_changed updates a transport checksum for a changed IPv6 address. The two changes cancel each other in the sum of the whole packet.
 * With BPF_F_PSEUDO_HDR, the kernel would change that sum as for IPv4. The flag BPF_F_IPV6 prevents that only from Linux 6.16 on.
 */
static __always_inline int sum_changed(struct __sk_buff *skb, int sum, const struct mesh_addr *from, const struct mesh_addr *to, __u64 flags)
{
	__s64 diff = bpf_csum_diff((__be32 *)from, sizeof(*from), (__be32 *)to, sizeof(*to), 0);

	if (diff < 0)
		return -1;
	return bpf_l4_csum_replace(skb, sum, 0, diff, has_sum(skb) ? flags & ~BPF_F_PSEUDO_HDR : flags);
}

static __always_inline int set_addr6(struct __sk_buff *skb, const struct packet *p, int off, const struct mesh_addr *from, const struct mesh_addr *to)
{
	int sum = checksum_of(p);

	if (same_addr(from, to))
		return 0;
	if (sum && sum_changed(skb, sum, from, to, checksum_flags(p) | BPF_F_PSEUDO_HDR))
		return -1;
	return bpf_skb_store_bytes(skb, off, to, sizeof(*to), 0);
}

static __always_inline int set_port(struct __sk_buff *skb, const struct packet *p, int off, __be16 from, __be16 to)
{
	int sum = checksum_of(p);

	if (from == to || !sum)
		return 0;
	if (bpf_l4_csum_replace(skb, sum, from, to, checksum_flags(p) | 2))
		return -1;
	return bpf_skb_store_bytes(skb, off, &to, 2, 0);
}

/* rewrite sets the addresses and ports of the packet to those of the flow. */
static __always_inline int rewrite(struct __sk_buff *skb, const struct packet *p, const struct flow *f)
{
	if (p->v6) {
		if (set_addr6(skb, p, L3 + offsetof(struct ipv6hdr, saddr), &p->src, &f->src) ||
		    set_addr6(skb, p, L3 + offsetof(struct ipv6hdr, daddr), &p->dst, &f->dst))
			return -1;
	} else if (set_addr(skb, p, L3 + offsetof(struct iphdr, saddr), p->src.w[3], f->src.w[3]) ||
		   set_addr(skb, p, L3 + offsetof(struct iphdr, daddr), p->dst.w[3], f->dst.w[3]))
		return -1;
	if (set_port(skb, p, p->l4, p->sport, f->sport) || set_port(skb, p, p->l4 + 2, p->dport, f->dport))
		return -1;
	return 0;
}

#endif
