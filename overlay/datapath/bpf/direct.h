/* SPDX-License-Identifier: GPL-2.0 */
/* Direct frames to and from peers on the same link. The design is described in overlay/DESIGN.md. */
#ifndef MESH_DIRECT_H
#define MESH_DIRECT_H

#include "known.h"

#define AF_INET 2
#define AF_INET6 10

static __always_inline int switched(__u32 what)
{
	__u32 zero = 0;
	__u32 *on = bpf_map_lookup_elem(&mesh_switches, &zero);

	return on && *on & what;
}

/* The path to a peer. Its MAC and ours are in the order of a frame's header. */
struct way {
	__u64 asked; /* when the kernel was asked for it, in jiffies */
	__u32 ifindex;
	__u8 mac[6], own[6];
};

struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, 4096);
	__type(key, struct mesh_addr);
	__type(value, struct way);
} mesh_ways SEC(".maps");

static __always_inline int no_mac(const __u8 *m)
{
	return (m[0] | m[1] | m[2] | m[3] | m[4] | m[5]) == 0;
}

/*
 * A length that fits every route. With a length of zero, bpf_fib_lookup compares the packet with the MTU of the route's device, and
 * Linux 6.12 does not check whether that device still exists.
 */
#define ANY_LENGTH 1

/* ask_way asks the kernel's neighbour table for the MAC of a peer with an IPv4 address. */
static __always_inline int ask_way(struct __sk_buff *skb, const struct mesh_addr *peer, struct way *way)
{
	struct bpf_fib_lookup fib = {};

	fib.family = AF_INET;
	fib.ifindex = way->ifindex;
	fib.ipv4_dst = peer->w[3];
	fib.tot_len = ANY_LENGTH;
	if (bpf_fib_lookup(skb, &fib, sizeof(fib), BPF_FIB_LOOKUP_OUTPUT) != BPF_FIB_LKUP_RET_SUCCESS)
		return -1;
	__builtin_memcpy(way->mac, fib.dmac, 6);
	__builtin_memcpy(way->own, fib.smac, 6);
	/* Before Linux 6.1.15, a neighbour that has failed is a success without a MAC. */
	return fib.ifindex == way->ifindex && fib.ipv4_dst == peer->w[3] && !no_mac(way->mac) ? 0 : -1;
}

/*
 * find_way returns the way to a peer on the link whose MAC is known, or NULL. For IPv6 the kernel's neighbour table
 * requires forwarding to be enabled on the device, so meshd copies the MAC into the map.
 */
static __always_inline struct way *find_way(struct __sk_buff *skb, const struct mesh_addr *peer)
{
	struct way *known = bpf_map_lookup_elem(&mesh_ways, peer);
	struct way way = { .asked = bpf_jiffies64() };
	struct onlink *on;

	if (known && way.asked - known->asked < KEPT_JIFFIES)
		return known;
	on = bpf_map_lookup_elem(&mesh_onlink, peer);
	if (!on)
		return NULL;
	way.ifindex = on->ifindex;
	if (is_v4(peer)) {
		if (ask_way(skb, peer, &way))
			return NULL;
	} else {
		__builtin_memcpy(way.mac, on->mac, 6);
		__builtin_memcpy(way.own, on->own, 6);
		if (no_mac(way.mac))
			return NULL;
	}
	if (known) { /* in place: another processor may be reading it */
		*known = way;
		return known;
	}
	bpf_map_update_elem(&mesh_ways, peer, &way, BPF_NOEXIST);
	return bpf_map_lookup_elem(&mesh_ways, peer);
}

/*
 * fits reports whether the link carries the packet. Some do not fit, such as datagrams that a process of the node sent through lo. The
 * tunnel sends those in fragments.
 */
static __always_inline int fits(struct __sk_buff *skb, __u32 ifindex)
{
	const __u32 least = sizeof(struct ethhdr) + 1280; /* every link with containers' packets carries so much */
	__u32 mtu = 0;

	return skb->len <= least || skb->gso_size || !bpf_check_mtu(skb, ifindex, &mtu, 0, 0);
}

/* send_direct returns a negative number if the packet must be tunnelled, for example because the peer's MAC is unknown. */
static __always_inline int send_direct(struct __sk_buff *skb, const struct mesh_addr *peer)
{
	struct way *way;

	if (!switched(SWITCH_DIRECT) || !bpf_map_lookup_elem(&mesh_direct, peer))
		return -1;
	way = find_way(skb, peer);
	return way && fits(skb, way->ifindex) ? send_and_keep(skb, way->ifindex, 0, way->mac) : -1;
}

/* leaves_by reports whether a packet with these addresses that arrived on the device would leave through the same device. */
static __always_inline int leaves_by(struct __sk_buff *skb, const struct packet *p, __u32 ifindex)
{
	struct bpf_fib_lookup fib = { .ifindex = ifindex, .tot_len = skb->gso_size ? ANY_LENGTH : skb->len - ETH_HLEN };
	int found;

	if (p->v6) {
		fib.family = AF_INET6;
		__builtin_memcpy(fib.ipv6_src, &p->src, 16);
		__builtin_memcpy(fib.ipv6_dst, &p->dst, 16);
	} else {
		fib.family = AF_INET;
		fib.ipv4_src = p->src.w[3];
		fib.ipv4_dst = p->dst.w[3];
	}
	found = bpf_fib_lookup(skb, &fib, sizeof(fib), 0);
	return (found == BPF_FIB_LKUP_RET_SUCCESS || found == BPF_FIB_LKUP_RET_NO_NEIGH) && fib.ifindex == ifindex;
}

/* is_sender reports whether the frame came from that peer over the common link. */
static __always_inline int is_sender(struct __sk_buff *skb, const struct mesh_addr *peer, const __u8 *source_mac)
{
	struct way *way = find_way(skb, peer);

	return way && way->ifindex == skb->ifindex && same_mac(way->mac, source_mac);
}

/* sender_of returns the peer that the frame came from over the common link, or NULL. The peer has sent probes with this source MAC. */
static __always_inline struct mesh_addr *sender_of(struct __sk_buff *skb, const __u8 *source_mac)
{
	struct sender_key k = { .ifindex = skb->ifindex };
	struct mesh_addr *peer;

	__builtin_memcpy(k.mac, source_mac, 6);
	peer = bpf_map_lookup_elem(&mesh_senders, &k);
	return peer && is_sender(skb, peer, source_mac) ? peer : NULL;
}

/*
 * A probe is a UDP packet like those of containers, between addresses of
 * the mesh network, in a frame between nodes. The peer returns it with
 * all addresses and ports exchanged, so that its checksums stay valid.
 *
 * The identification of the answer's IP packet tells whether the peer has noted the MAC, and so recognises our
 * frames whatever their addresses are. Earlier versions return zero, as in the probe.
 */
#define PROBE_ASK 27905
#define PROBE_ANSWER 27906
#define PROBE_NOTED bpf_htons(1)

struct probe {
	__u8 dest[6], source[6];
	__be16 proto;
	struct iphdr ip;
	__be16 sport, dport, len, sum;
	struct mesh_addr asker, asked;
} __attribute__((packed));

/* note_sender notes the MAC of a peer that sent a probe, and says so in the answer. */
static __always_inline void note_sender(struct __sk_buff *skb, struct probe *p, const struct mesh_addr *peer)
{
	struct sender_key k = { .ifindex = skb->ifindex };
	__u32 sum = (__u16)~p->ip.check + (__u16)~p->ip.id + PROBE_NOTED; /* RFC 1624 */

	__builtin_memcpy(k.mac, p->source, 6);
	if (bpf_map_update_elem(&mesh_senders, &k, peer, BPF_ANY))
		return;
	sum = (sum & 0xffff) + (sum >> 16);
	p->ip.check = ~(sum + (sum >> 16));
	p->ip.id = PROBE_NOTED;
}

/* answer_probe handles a probe, and returns a negative number for other packets. */
static __always_inline int answer_probe(struct __sk_buff *skb)
{
	struct probe p;
	struct mesh_addr peer;
	__u64 now;
	__u32 addr;

	if (skb->len != sizeof(p) || bpf_skb_load_bytes(skb, 0, &p, sizeof(p)))
		return -1;
	if (p.proto != bpf_htons(ETH_P_IP) || p.ip.protocol != IPPROTO_UDP || p.ip.ihl != 5)
		return -1;
	if (p.dport == bpf_htons(PROBE_ANSWER) && p.sport == bpf_htons(PROBE_ASK)) {
		peer = p.asked;
		now = (bpf_ktime_get_ns() & ~ANSWER_NOTED) | (p.ip.id == PROBE_NOTED ? ANSWER_NOTED : 0);
		if (is_sender(skb, &peer, p.source))
			bpf_map_update_elem(&mesh_answers, &peer, &now, BPF_ANY);
		return TC_ACT_SHOT;
	}
	if (p.dport != bpf_htons(PROBE_ASK) || p.sport != bpf_htons(PROBE_ANSWER))
		return -1;
	peer = p.asker;
	if (!switched(SWITCH_ANSWER) || !is_sender(skb, &peer, p.source))
		return TC_ACT_SHOT;
	note_sender(skb, &p, &peer);
	__builtin_memcpy(p.source, p.dest, 6);
	bpf_skb_load_bytes(skb, 6, p.dest, 6);
	addr = p.ip.saddr;
	p.ip.saddr = p.ip.daddr;
	p.ip.daddr = addr;
	p.sport = bpf_htons(PROBE_ASK);
	p.dport = bpf_htons(PROBE_ANSWER);
	if (bpf_skb_store_bytes(skb, 0, &p, sizeof(p), 0))
		return TC_ACT_SHOT;
	return bpf_redirect(skb->ifindex, 0);
}

#endif
