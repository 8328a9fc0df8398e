/* SPDX-License-Identifier: GPL-2.0 */
/* Parses IPv4 and IPv6 packets up to their ports. */
#ifndef MESH_STAGE_PACKET_H
#define MESH_STAGE_PACKET_H

#include "../icmp.h"
#include "keys.h"

#define TCP_FIN 0x01
#define TCP_SYN 0x02
#define TCP_RST 0x04
#define TCP_ACK 0x10

#define L3 ((int)sizeof(struct ethhdr))
#define FRAGMENT_OFFSET 0x1fff
#define FRAGMENT_MORE 0x2000
#define FRAGMENT6_OFFSET 0xfff8
#define FRAGMENT6_MORE 1

#define FRAGMENTS 8192 /* see fragment.h */

struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, FRAGMENTS);
	__type(key, struct fragment_key);
	__type(value, struct ports);
	PINNED;
} fragments SEC(".maps");

struct packet {
	struct mesh_addr src;
	struct mesh_addr dst;
	__be16 sport; /* or the identifier of an echo request */
	__be16 dport; /* or that of an echo reply */
	__u32 id;
	__u8 proto;
	__u8 tcp_flags;
	__u8 tcp_header; /* its length in bytes */
	__u8 later;   /* a fragment without a transport header */
	__u8 unknown; /* ... whose first fragment was not seen */
	__u8 first;   /* the first fragment of several */
	__u8 v6;
	__u8 icmp_type;
	__u32 l4;     /* offset of the transport header */
	__u32 length; /* of the IP packet */
	__be32 seq;   /* TCP */
	__be32 ack;   /* TCP */
	__be16 window; /* TCP */
};

/* The beginning of a TCP header (RFC 9293 3.1). */
struct tcp_start {
	struct ports ports;
	__be32 seq;
	__be32 ack;
	__u8 offset;
	__u8 flags;
	__be16 window;
};

static __always_inline int has_ports(const struct packet *p)
{
	return p->proto == IPPROTO_TCP || p->proto == IPPROTO_UDP;
}

static __always_inline int is_icmp(const struct packet *p)
{
	return p->proto == (p->v6 ? IPPROTO_ICMPV6 : IPPROTO_ICMP);
}

static __always_inline int is_echo_request(const struct packet *p)
{
	return is_icmp(p) && p->icmp_type == (p->v6 ? ICMP6_ECHO : ICMP_ECHO);
}

/* opens reports whether the packet is the first one of a TCP connection. */
static __always_inline int opens(const struct packet *p)
{
	return p->proto == IPPROTO_TCP && (p->tcp_flags & (TCP_SYN | TCP_ACK)) == TCP_SYN;
}

/* accepts reports whether the packet accepts a TCP connection. */
static __always_inline int accepts(const struct packet *p)
{
	return p->proto == IPPROTO_TCP && (p->tcp_flags & (TCP_SYN | TCP_ACK)) == (TCP_SYN | TCP_ACK);
}

/* has_payload reports whether a TCP packet has data. */
static __always_inline int has_payload(const struct packet *p)
{
	return !p->later && p->length + L3 > p->l4 + p->tcp_header;
}

static __always_inline void fragment_of(struct fragment_key *k, const struct packet *p, __u32 vni)
{
	__builtin_memset(k, 0, sizeof(*k));
	k->vni = vni;
	k->src = p->src;
	k->dst = p->dst;
	k->id = p->id;
	k->proto = p->proto;
}

static __always_inline int parse_tcp(struct __sk_buff *skb, struct packet *p)
{
	struct tcp_start tcp;

	if (bpf_skb_load_bytes(skb, p->l4, &tcp, sizeof(tcp)))
		return -1;
	p->sport = tcp.ports.source;
	p->dport = tcp.ports.dest;
	p->seq = tcp.seq;
	p->ack = tcp.ack;
	p->window = tcp.window;
	p->tcp_header = (tcp.offset >> 4) * 4;
	p->tcp_flags = tcp.flags;
	return 0;
}

/* The header of an echo request or reply (RFC 792, RFC 4443 4.1). */
struct echo {
	__u8 type, code;
	__be16 checksum, id, sequence;
};

/* echo_ports returns the identifier as the port of the end that asks. Other ICMP messages have no ports. */
static __always_inline struct ports echo_ports(const struct echo *e, int v6)
{
	struct ports ports = {};

	if (e->type == (v6 ? ICMP6_ECHO : ICMP_ECHO))
		ports.source = e->id;
	else if (e->type == (v6 ? ICMP6_ECHO_REPLY : ICMP_ECHO_REPLY))
		ports.dest = e->id;
	return ports;
}

static __always_inline int parse_ports(struct __sk_buff *skb, struct packet *p)
{
	struct ports ports = {};
	struct echo echo;

	if (p->proto == IPPROTO_TCP)
		return parse_tcp(skb, p);
	if (p->proto == IPPROTO_UDP) {
		if (bpf_skb_load_bytes(skb, p->l4, &ports, sizeof(ports)))
			return -1;
	} else if (is_icmp(p)) {
		if (bpf_skb_load_bytes(skb, p->l4, &echo, sizeof(echo)))
			return -1;
		p->icmp_type = echo.type;
		ports = echo_ports(&echo, p->v6);
	}
	p->sport = ports.source;
	p->dport = ports.dest;
	return 0;
}

/* fragmented reads the ports, or finds those of the first fragment. */
static __always_inline int fragmented(struct __sk_buff *skb, struct packet *p, __u32 vni, int offset, int more)
{
	struct fragment_key k;
	struct ports *ports;

	p->first = !offset && more;
	if (!offset)
		return parse_ports(skb, p);
	fragment_of(&k, p, vni);
	ports = bpf_map_lookup_elem(&fragments, &k);
	p->later = 1;
	p->unknown = !ports;
	if (ports) {
		p->sport = ports->source;
		p->dport = ports->dest;
	}
	return 0;
}

static __always_inline int parse4(struct __sk_buff *skb, struct packet *p, __u32 vni)
{
	struct iphdr ip;
	__u16 frag;

	if (bpf_skb_load_bytes(skb, L3, &ip, sizeof(ip)) || ip.version != 4 || ip.ihl < 5)
		return -1;
	p->src = v4_mapped(ip.saddr);
	p->dst = v4_mapped(ip.daddr);
	p->proto = ip.protocol;
	p->id = ip.id;
	p->l4 = L3 + ip.ihl * 4;
	p->length = bpf_ntohs(ip.tot_len);
	frag = bpf_ntohs(ip.frag_off);
	return fragmented(skb, p, vni, frag & FRAGMENT_OFFSET, frag & FRAGMENT_MORE);
}

struct extension { /* RFC 8200 4.3 to 4.6 */
	__u8 next;
	__u8 length;
	__be16 fragment;
	__be32 id;
};

#define EXTENSIONS 4 /* with more extension headers, proto is the type of the next one */

static __always_inline int parse6(struct __sk_buff *skb, struct packet *p, __u32 vni)
{
	struct ipv6hdr ip;
	__u16 frag = 0;

	if (bpf_skb_load_bytes(skb, L3, &ip, sizeof(ip)) || ip.version != 6)
		return -1;
	p->v6 = 1;
	__builtin_memcpy(&p->src, &ip.saddr, sizeof(p->src));
	__builtin_memcpy(&p->dst, &ip.daddr, sizeof(p->dst));
	p->proto = ip.nexthdr;
	p->l4 = L3 + sizeof(ip);
	p->length = sizeof(ip) + bpf_ntohs(ip.payload_len);
	for (int i = 0; i < EXTENSIONS && !(frag & FRAGMENT6_OFFSET); i++) { /* later fragments continue with data */
		struct extension e;

		if (p->proto != IPPROTO_HOPOPTS && p->proto != IPPROTO_ROUTING && p->proto != IPPROTO_DSTOPTS &&
		    p->proto != IPPROTO_FRAGMENT)
			break;
		if (bpf_skb_load_bytes(skb, p->l4, &e, sizeof(e)))
			return -1;
		if (p->proto == IPPROTO_FRAGMENT) {
			if (frag) /* a second header would hide the first */
				return -1;
			frag = bpf_ntohs(e.fragment);
			p->id = e.id;
			e.length = 0;
		}
		p->proto = e.next;
		p->l4 += (e.length + 1) * 8;
	}
	return fragmented(skb, p, vni, frag & FRAGMENT6_OFFSET, frag & FRAGMENT6_MORE);
}

/* parse returns 0 if it could read the packet. */
static __always_inline int parse(struct __sk_buff *skb, struct packet *p, __u32 vni)
{
	__builtin_memset(p, 0, sizeof(*p));
	if (skb->protocol == bpf_htons(ETH_P_IP))
		return parse4(skb, p, vni);
	if (skb->protocol == bpf_htons(ETH_P_IPV6))
		return parse6(skb, p, vni);
	return -1;
}

static __always_inline void key_of(struct flow_key *k, const struct packet *p, __u32 vni, enum direction d)
{
	__builtin_memset(k, 0, sizeof(*k));
	k->src = p->src;
	k->dst = p->dst;
	k->sport = p->sport;
	k->dport = p->dport;
	k->proto = p->proto;
	k->direction = d;
	k->vni = vni;
}

/* answer_to sets the key of the answer to a packet. */
static __always_inline void answer_to(struct flow_key *k, const struct packet *p, __u32 vni, enum direction d)
{
	__builtin_memset(k, 0, sizeof(*k));
	k->src = p->dst;
	k->dst = p->src;
	k->sport = p->dport;
	k->dport = p->sport;
	k->proto = p->proto;
	k->direction = d;
	k->vni = vni;
}

/* Who sent a packet of a connection. */
enum sender {
	CLIENT = 0,
	BACKEND = 1,
};

#endif
