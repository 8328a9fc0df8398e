/* SPDX-License-Identifier: GPL-2.0 */
/* TCP resets and ICMP errors that replace the packet which they answer. */
#ifndef MESH_STAGE_REFUSE_H
#define MESH_STAGE_REFUSE_H

#include "next.h"
#include "packet.h"

/*
 * The window of a reset by network policy, which receivers ignore. It tells the balancer on the client's node that the backend has not
 * failed. So does the ICMP code "prohibited".
 */
#define PROHIBITED_WINDOW bpf_htons(0x6d70)

/*
 * partial reports whether the device will compute the transport checksum (CHECKSUM_PARTIAL). Programs cannot
 * read that. But bpf_l4_csum_replace then changes the checksum only for the pseudo header.
 */
static __always_inline int partial(struct __sk_buff *skb, int off)
{
	__u16 before = 0, after = 0;

	if (bpf_skb_load_bytes(skb, off, &before, 2) || bpf_l4_csum_replace(skb, off, 0, bpf_htons(1), 2) ||
	    bpf_skb_load_bytes(skb, off, &after, 2))
		return 0;
	return before == after;
}

struct pseudo {
	__be32 src;
	__be32 dst;
	__u8 zero;
	__u8 proto;
	__be16 length;
};

/* reset_of sets the TCP header of a reset, without the checksum. */
static __always_inline void reset_of(struct tcphdr *r, const struct tcphdr *tcp, __u32 length)
{
	__builtin_memset(r, 0, sizeof(*r));
	r->source = tcp->dest;
	r->dest = tcp->source;
	r->doff = 5;
	r->rst = 1;
	if (tcp->ack) {
		r->seq = tcp->ack_seq;
		return;
	}
	r->ack = 1;
	r->ack_seq = bpf_htonl(bpf_ntohl(tcp->seq) + length - tcp->doff * 4 + tcp->syn + tcp->fin);
}

/* put_reset_header writes the IP header of a reset. It returns the sum of the pseudo header, or a negative number. */
static __always_inline __s64 put_reset_header(struct __sk_buff *skb, const struct packet *p)
{
	const __u16 length = sizeof(struct tcphdr);

	if (p->v6) {
		struct ipv6hdr ip;

		ip6_header(&ip, &p->dst, &p->src, IPPROTO_TCP, length);
		if (bpf_skb_store_bytes(skb, L3, &ip, sizeof(ip), 0))
			return -1;
		return pseudo6_sum(&p->dst, &p->src, IPPROTO_TCP, length);
	}

	struct pseudo pseudo = { .src = p->dst.w[3], .dst = p->src.w[3], .proto = IPPROTO_TCP, .length = bpf_htons(length) };
	struct iphdr ip;

	ip_header(&ip, &p->dst, &p->src, IPPROTO_TCP, sizeof(ip) + length);
	if (bpf_skb_store_bytes(skb, L3, &ip, sizeof(ip), 0))
		return -1;
	return bpf_csum_diff(0, 0, (__be32 *)&pseudo, sizeof(pseudo), 0);
}

/* options_length returns the length of the packet's IP options or extension headers. */
static __always_inline __u32 options_length(const struct packet *p)
{
	return p->l4 - L3 - (p->v6 ? sizeof(struct ipv6hdr) : sizeof(struct iphdr));
}

/* into_reset replaces a TCP packet by a reset (RFC 9293 3.5.2). It returns non-zero if the packet gets none. */
static __always_inline int into_reset(struct __sk_buff *skb, const struct packet *p, __be16 window)
{
	struct tcphdr tcp, r;
	int ours_to_sum;
	__s64 sum;

	if (p->later || p->tcp_flags & TCP_RST || options_length(p) || bpf_skb_load_bytes(skb, p->l4, &tcp, sizeof(tcp)))
		return -1;
	reset_of(&r, &tcp, p->length + L3 - p->l4);
	r.window = window;
	ours_to_sum = !partial(skb, p->l4 + offsetof(struct tcphdr, check));
	if (resize(skb, p->l4 + sizeof(r)) || swap_macs(skb))
		return -1;
	sum = put_reset_header(skb, p);
	if (sum < 0)
		return -1;
	r.check = ours_to_sum ? fold(bpf_csum_diff(0, 0, (__be32 *)&r, sizeof(r), sum)) : ~fold(sum);
	return bpf_skb_store_bytes(skb, p->l4, &r, sizeof(r), 0);
}

/* into_unreachable replaces a packet by that error (RFC 1122 3.2.2, RFC 4443 3.1). It returns non-zero if the packet gets none. */
static __always_inline int into_unreachable(struct __sk_buff *skb, const struct packet *p, __u8 code)
{
	struct icmp icmp = { .type = p->v6 ? ICMP6_UNREACHABLE : ICMP_UNREACHABLE, .code = code };

	if (p->later || (is_icmp(p) && !is_echo_request(p)))
		return -1;
	if (p->v6 && options_length(p) == FRAGMENT6)
		return into_error6(skb, &p->dst, &p->src, icmp, sizeof(struct ipv6hdr) + FRAGMENT6 + 8);
	if (options_length(p))
		return -1;
	if (p->v6)
		return into_error6(skb, &p->dst, &p->src, icmp, sizeof(struct ipv6hdr) + 8);
	return into_error4(skb, &p->dst, &p->src, icmp);
}

/* into_refusal replaces a packet by a refusal of network policy. It returns non-zero if the packet gets none. */
static __always_inline int into_refusal(struct __sk_buff *skb, const struct packet *p)
{
	if (p->proto == IPPROTO_TCP)
		return into_reset(skb, p, PROHIBITED_WINDOW);
	return into_unreachable(skb, p, p->v6 ? ICMP6_PROHIBITED : ICMP_PROHIBITED);
}

/* send_refusal sends what into_refusal has made in a policy stage to the sender of the refused packet. */
static __always_inline int send_refusal(struct __sk_buff *skb, const enum mesh_stage stage)
{
	if (stage == MESH_POLICY_IN) {
		bpf_tail_call_static(skb, &mesh_stages, MESH_SEND_BACK);
		return TC_ACT_SHOT;
	}
	bpf_skb_change_type(skb, PACKET_HOST);
	return bpf_redirect_peer(skb->ifindex, 0);
}

static __always_inline int refuse(struct __sk_buff *skb, const struct packet *p, const enum mesh_stage stage)
{
	return into_refusal(skb, p) ? TC_ACT_SHOT : send_refusal(skb, stage);
}

#endif
