/* SPDX-License-Identifier: GPL-2.0 */
/*
 * Decisions about TCP connections between containers. The packets of a connection pass the same checks and have the same
 * destination, so each processor keeps its last decisions for a moment. What changes in the maps applies after that moment,
 * and nobody needs to delete anything.
 *
 * A decision is only kept if the balancer does not lead the connection (MESH_PLAIN). A SYN ends what all processors have kept
 * about the connection's ports: the balancer may lead the new one. The stages of network policy must see how a connection ends, so
 * from a FIN or RST on, a decision skips only the other stages.
 */
#ifndef MESH_KNOWN_H
#define MESH_KNOWN_H

#include "cipher.h"
#include "scrub.h"

/* How long decisions and MACs of peers are kept. That is 4 to 40 ms, depending on the kernel's configuration. */
#define KEPT_JIFFIES 4

#define KNOWN 1024 /* decisions of each processor */

/* The beginning of a TCP header (RFC 9293 3.1). */
struct tcp {
	__u32 ports;
	__be32 seq, ack;
	__u8 offset, flags;
};

#define TCP_FIN 0x01
#define TCP_SYN 0x02
#define TCP_RST 0x04

struct tuple {
	struct mesh_addr src, dst;
	__u32 ports;
	__u32 ifindex; /* where the packet came in */
	__u8 source_mac[6];
	__u8 flags;
	__u8 pad;
};

/* Numbers of packets with SYN, and with FIN or RST. The latter count only with network policy. */
struct counts {
	__u32 begun, closed;
};

struct decision {
	struct tuple of;
	__u64 at;    /* jiffies */
	struct counts counts; /* the value in mesh_begun */
	__u32 closing;        /* the packet at hand must pass the policy stages */
	__u32 vni;
	struct mesh_addr node; /* that the packet is tunnelled to, or came from */
	__u32 ifindex;         /* where the packet leaves; zero: through the tunnel */
	__u16 here;            /* ifindex is the node's end of a container's interface */
	__u16 scrub;           /* ... and the packet needs the detour of scrub.h */
	__u8 macs[12];         /* of the frame, unless it is tunnelled */
};

struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, KNOWN);
	__type(key, __u32);
	__type(value, struct decision);
} mesh_known SEC(".maps");

/* The connections that began and ended, by the place of their decisions. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, KNOWN);
	__type(key, __u32);
	__type(value, struct counts);
} mesh_begun SEC(".maps");

static __always_inline void read_tcp(const struct tcp *tcp, struct tuple *t)
{
	t->ports = tcp->ports;
	t->flags = tcp->flags & (TCP_SYN | TCP_FIN | TCP_RST);
}

/* tuple_of returns 0 for whole TCP packets without IP options and extensions. */
static __always_inline int tuple_of(struct __sk_buff *skb, struct tuple *t)
{
	void *data = (void *)(long)skb->data;
	void *end = (void *)(long)skb->data_end;
	struct ethhdr *eth = data;
	struct iphdr *ip = (void *)(eth + 1);
	struct ipv6hdr *ip6 = (void *)(eth + 1);

	if ((void *)(ip + 1) + sizeof(struct tcp) > end)
		return -1;
	__builtin_memcpy(t->source_mac, eth->h_source, 6);
	t->ifindex = skb->ifindex;
	t->pad = 0;
	if (eth->h_proto == bpf_htons(ETH_P_IP)) {
		if (ip->version != 4 || ip->ihl != 5 || ip->protocol != IPPROTO_TCP || ip->frag_off & bpf_htons(0x3fff))
			return -1;
		t->src = v4_mapped(ip->saddr);
		t->dst = v4_mapped(ip->daddr);
		read_tcp((void *)(ip + 1), t);
		return 0;
	}
	if (eth->h_proto != bpf_htons(ETH_P_IPV6) || (void *)(ip6 + 1) + sizeof(struct tcp) > end)
		return -1;
	if (ip6->version != 6 || ip6->nexthdr != IPPROTO_TCP)
		return -1;
	__builtin_memcpy(&t->src, &ip6->saddr, 16);
	__builtin_memcpy(&t->dst, &ip6->daddr, 16);
	read_tcp((void *)(ip6 + 1), t);
	return 0;
}

static __always_inline int is_counted(const struct tuple *t)
{
	return t->flags && (t->flags & TCP_SYN || required_stages());
}

/* place_of returns where the decision about a connection is kept. */
static __always_inline __u32 place_of(const struct tuple *t)
{
	__u32 h = (t->src.w[3] ^ t->ports) * 0x9e3779b1; /* 2^32 divided by the golden ratio */

	h = (h ^ t->dst.w[3] ^ t->ifindex) * 0x9e3779b1;
	return (h >> 16) % KNOWN;
}

static __always_inline int same_tuple(const struct tuple *a, const struct tuple *b)
{
	return a->ports == b->ports && a->ifindex == b->ifindex && same_addr(&a->src, &b->src) && same_addr(&a->dst, &b->dst) &&
	       same_mac(a->source_mac, b->source_mac);
}

/* send_frame sends the packet where its decision says, unless that is the tunnel. */
static __always_inline int send_frame(struct __sk_buff *skb, const struct decision *d)
{
	__u32 ifindex = d->ifindex, here = d->here, detour = d->scrub;

	if (bpf_skb_store_bytes(skb, 0, d->macs, sizeof(d->macs), 0))
		return drop(DROP_NO_ENDPOINT);
	if (!here)
		return bpf_redirect(ifindex, 0);
	return detour ? scrub(skb, ifindex) : to_peer(skb, ifindex);
}

/* again returns the packet's context in a form that compilers do not connect with earlier uses: the verifier refuses pointers into it. */
static __always_inline struct __sk_buff *again(struct __sk_buff *skb)
{
	asm volatile("" : "+r"(skb));
	return skb;
}

/* known returns the decision about the packet before, or NULL if this one needs its own. */
static __always_inline struct decision *known(struct __sk_buff *skb)
{
	struct decision *d;
	struct tuple t;
	struct counts *counts;
	__u32 place;

	if (tuple_of(skb, &t))
		return NULL;
	place = place_of(&t);
	counts = bpf_map_lookup_elem(&mesh_begun, &place);
	d = bpf_map_lookup_elem(&mesh_known, &place);
	if (!counts || !d)
		return NULL;
	if (t.flags & TCP_SYN) {
		__sync_fetch_and_add(&counts->begun, 1);
		return NULL;
	}
	if (is_counted(&t))
		counts->closed++; /* it only has to change */
	if (d->counts.begun != counts->begun || bpf_jiffies64() - d->at >= KEPT_JIFFIES || !same_tuple(&d->of, &t))
		return NULL;
	d->closing = d->counts.closed != counts->closed && required_stages();
	return d;
}

/* keep keeps a decision if the balancer allows it. */
static __always_inline void keep(struct __sk_buff *skb, struct decision *d)
{
	struct decision *kept;
	struct counts *counts;
	__u32 place;

	if (MESH_CB_VERDICT(skb->cb[0]) != MESH_PLAIN || tuple_of(skb, &d->of) || is_counted(&d->of))
		return;
	/* A forged packet in the plain tunnel would match the decision about one in the tunnel inside WireGuard. */
	if (d->here && peer_flags(&d->node) & PEER_SEALED)
		return;
	place = place_of(&d->of);
	counts = bpf_map_lookup_elem(&mesh_begun, &place);
	kept = bpf_map_lookup_elem(&mesh_known, &place);
	if (!counts || !kept)
		return;
	d->at = bpf_jiffies64();
	d->counts = *counts;
	*kept = *d;
}

/* send_and_keep sends a packet with these MACs. */
static __always_inline int send_and_keep(struct __sk_buff *skb, __u32 ifindex, __u32 here, const __u8 *macs)
{
	struct decision d = {
		.vni = MESH_CB_VNI(skb->cb[0]), .node = {{skb->cb[1], skb->cb[2], skb->cb[3], skb->cb[4]}}, .ifindex = ifindex, .here = here,
	};

	d.scrub = here && needs_scrub(skb);
	__builtin_memcpy(d.macs, macs, sizeof(d.macs));
	keep(skb, &d);
	return send_frame(skb, &d);
}

#endif
