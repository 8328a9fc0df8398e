/* SPDX-License-Identifier: GPL-2.0 */
/*
 * ICMP errors about balanced connections (RFC 792, RFC 4443, RFC 5508), such as path MTU and closed
 * ports. An error quotes a packet as it was where the error occurred. It takes the
 * way of an answer to that packet. Its own addresses and the quoted ones must be rewritten.
 */
#ifndef MESH_IPVS_RELATED_H
#define MESH_IPVS_RELATED_H

#include "flow.h"
#include "../../../overlay/datapath/bpf/stage/quoted.h"

/* Offsets within an ICMP error; its quotation begins behind 8 bytes. */
#define QUOTED(s) ((s)->p.l4 + 8)
#define QUOTED_PORTS(s) (QUOTED(s) + (s)->quoted_header)

/* quotes reports whether an error quotes a connection. It then sets s->key as quoted does. Verified by itself, see choose. */
__noinline int quotes(struct __sk_buff *skb, __u32 vni)
{
	struct scratch *s = get_scratch();

	if (!s)
		return 0;
	s->quoted_header = quoted(skb, &s->p, &s->key, vni);
	return s->quoted_header != 0;
}

/* The checksum of the quoted header changes by the same amount as the address, so the ICMP checksum stays valid. */
static __always_inline int set_quoted_addr(struct __sk_buff *skb, const struct scratch *s, int off, __be32 from, __be32 to)
{
	if (from == to)
		return 0;
	if (bpf_l3_csum_replace(skb, QUOTED(s) + offsetof(struct iphdr, check), from, to, 4))
		return -1;
	return bpf_skb_store_bytes(skb, QUOTED(s) + off, &to, 4, 0);
}

static __always_inline int set_quoted_port(struct __sk_buff *skb, const struct scratch *s, int off, __be16 from, __be16 to)
{
	if (from == to)
		return 0;
	if (bpf_l4_csum_replace(skb, s->p.l4 + 2, from, to, 2))
		return -1;
	return bpf_skb_store_bytes(skb, QUOTED_PORTS(s) + off, &to, 2, 0);
}

static __always_inline int set_outer_addr(struct __sk_buff *skb, int off, __be32 from, __be32 to)
{
	if (from == to)
		return 0;
	if (bpf_l3_csum_replace(skb, L3 + offsetof(struct iphdr, check), from, to, 4))
		return -1;
	return bpf_skb_store_bytes(skb, L3 + off, &to, 4, 0);
}

/* set_error_addr6 changes an address of the outer header, which is in the checksum's pseudo header, or of the quoted one, which is in its payload. */
static __always_inline int set_error_addr6(struct __sk_buff *skb, const struct scratch *s, int off, const struct mesh_addr *from, const struct mesh_addr *to)
{
	__u64 flags = off < QUOTED(s) ? BPF_F_PSEUDO_HDR : 0;

	if (same_addr(from, to))
		return 0;
	if (sum_changed(skb, s->p.l4 + 2, from, to, flags))
		return -1;
	return bpf_skb_store_bytes(skb, off, to, sizeof(*to), 0);
}

static __always_inline int rewrite_error6(struct __sk_buff *skb, const struct scratch *s, const struct flow *f)
{
	const struct flow_key *k = &s->key;

	if (same_addr(&s->p.src, &k->src) &&
	    set_error_addr6(skb, s, L3 + offsetof(struct ipv6hdr, saddr), &s->p.src, &f->src))
		return -1;
	if (set_error_addr6(skb, s, L3 + offsetof(struct ipv6hdr, daddr), &s->p.dst, &f->dst))
		return -1;
	if (set_error_addr6(skb, s, QUOTED(s) + offsetof(struct ipv6hdr, saddr), &k->dst, &f->dst) ||
	    set_error_addr6(skb, s, QUOTED(s) + offsetof(struct ipv6hdr, daddr), &k->src, &f->src))
		return -1;
	if (set_quoted_port(skb, s, 0, k->dport, f->dport) || set_quoted_port(skb, s, 2, k->sport, f->sport))
		return -1;
	return 0;
}

/* rewrite_error rewrites an error like an answer by f. An error from a router keeps its source address. */
static __always_inline int rewrite_error(struct __sk_buff *skb, const struct scratch *s, const struct flow *f)
{
	const struct flow_key *k = &s->key;

	if (s->p.v6)
		return rewrite_error6(skb, s, f);
	if (same_addr(&s->p.src, &k->src) &&
	    set_outer_addr(skb, offsetof(struct iphdr, saddr), s->p.src.w[3], f->src.w[3]))
		return -1;
	if (set_outer_addr(skb, offsetof(struct iphdr, daddr), s->p.dst.w[3], f->dst.w[3]))
		return -1;
	if (set_quoted_addr(skb, s, offsetof(struct iphdr, saddr), k->dst.w[3], f->dst.w[3]) ||
	    set_quoted_addr(skb, s, offsetof(struct iphdr, daddr), k->src.w[3], f->src.w[3]))
		return -1;
	if (set_quoted_port(skb, s, 0, k->dport, f->dport) || set_quoted_port(skb, s, 2, k->sport, f->sport))
		return -1;
	return 0;
}

#endif
