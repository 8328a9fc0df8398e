/* SPDX-License-Identifier: GPL-2.0 */
/*
 * A shortcut past the VXLAN device and the node's IP stack, for IPv4 in IPv4. The programs add and remove the tunnel's
 * headers themselves, but only the same way as the kernel did for another packet a moment ago. So the node's routes,
 * neighbours and packet filter still decide. The design is described in overlay/DESIGN.md.
 *
 * skb->tc_index identifies a packet before and after its way through the kernel. Other machines cannot set it.
 */
#ifndef MESH_SHORTCUT_H
#define MESH_SHORTCUT_H

#include "direct.h"
#include "exit.h"
#include "icmp.h"

#define ECN 3 /* bits of the type of service; both are set for "congestion experienced" (RFC 3168) */
#define FRAGMENTED bpf_htons(0x3fff)
#define VXLAN_FLAGS bpf_htonl(0x08000000) /* the VNI is valid (RFC 7348) */

/* The headers of a tunnelled packet, up to the inner IP header. */
struct outer {
	__u8 align[2]; /* not in the packet */
	struct ethhdr eth;
	struct iphdr ip;
	struct udphdr udp;
	__be32 flags, vni;
	struct ethhdr inner;
};

#define OUTER_LEN (offsetof(struct outer, inner) + ETH_HLEN - offsetof(struct outer, eth))
#define OVERHEAD (OUTER_LEN - ETH_HLEN)

/* read_outer returns 0 for packets to the tunnel's port. With IPsec there is no shortcut: a packet does not show whether it was decrypted. */
static __always_inline int read_outer(struct __sk_buff *skb, struct outer *o)
{
	struct config *c = config();

	if (!c || skb->protocol != bpf_htons(ETH_P_IP) || switched(SWITCH_IPSEC) || bpf_skb_load_bytes(skb, 0, &o->eth, OUTER_LEN))
		return -1;
	return o->ip.ihl == 5 && o->ip.protocol == IPPROTO_UDP && o->udp.dest == c->vxlan_port ? 0 : -1;
}

/* is_simple reports whether the headers need nothing but their lengths and the checksum of the IP header. */
static __always_inline int is_simple(const struct __sk_buff *skb, const struct outer *o)
{
	return !skb->vlan_present && o->ip.version == 4 && !(o->ip.frag_off & FRAGMENTED) && !o->udp.check && o->flags == VXLAN_FLAGS &&
	       o->inner.h_proto == bpf_htons(ETH_P_IP) && !is_exit_mac(o->inner.h_dest);
}

/* ip_sum returns the checksum of an IP header without options. That is zero for a header with the right checksum (RFC 1071). */
static __always_inline __u16 ip_sum(const struct iphdr *ip)
{
	const __u16 *words = (const __u16 *)ip;
	__u32 sum = 0;

	asm volatile("" ::: "memory"); /* the fields were written as other types */
#pragma unroll
	for (int i = 0; i < sizeof(*ip) / 2; i++)
		sum += words[i];
	sum = (sum & 0xffff) + (sum >> 16);
	return ~(sum + (sum >> 16));
}

/* ---- sending ---- */

/* How the kernel sent a packet of a connection. The source port, and with it the route, may differ for each one. */
struct departure {
	__u64 at;      /* jiffies */
	__u32 ifindex; /* zero until the packet has left */
	__u32 hash, vni;
	__be32 node;
	__u16 id; /* of the next outer packet */
	__u8 ecn; /* of the inner packet, which the outer one repeats */
	struct outer outer;
};

struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, KNOWN);
	__type(key, __u32);
	__type(value, struct departure);
} mesh_departures SEC(".maps");

/* wrap adds the headers and sends the packet. It returns a negative number if the packet is unchanged. */
static __always_inline int wrap(struct __sk_buff *skb, struct departure *d)
{
	const __u64 how = BPF_F_ADJ_ROOM_FIXED_GSO | BPF_F_ADJ_ROOM_ENCAP_L3_IPV4 | BPF_F_ADJ_ROOM_ENCAP_L4_UDP | BPF_F_ADJ_ROOM_ENCAP_L2_ETH |
			  BPF_F_ADJ_ROOM_ENCAP_L2(ETH_HLEN);
	__u32 length = skb->len - ETH_HLEN + OVERHEAD, segments = skb->gso_segs;
	struct outer *o = &d->outer;

	if (length > 0xffff || bpf_skb_load_bytes(skb, 0, &o->inner, ETH_HLEN) || bpf_skb_adjust_room(skb, OVERHEAD, BPF_ADJ_ROOM_MAC, how))
		return -1;
	o->udp.len = bpf_htons(length - sizeof(o->ip));
	o->ip.tot_len = bpf_htons(length);
	o->ip.id = bpf_htons(d->id);
	o->ip.check = 0;
	o->ip.check = ip_sum(&o->ip);
	d->id += segments ?: 1; /* receivers merge only consecutive packets (GRO) */
	if (bpf_skb_store_bytes(skb, 0, &o->eth, ETH_HLEN, 0) || bpf_skb_store_bytes(skb, ETH_HLEN, &o->ip, OVERHEAD, BPF_F_RECOMPUTE_CSUM))
		return drop(DROP_NO_TUNNEL);
	return bpf_redirect(d->ifindex, 0);
}

/* longest_segment returns the length of the longest IP packet that a TCP or UDP packet becomes on the wire, or zero for other packets. */
static __always_inline __u32 longest_segment(const struct __sk_buff *skb, const struct iphdr *ip)
{
	const struct tcp *tcp = (void *)(ip + 1);

	if (ip->ihl != 5 || ip->frag_off & FRAGMENTED || (ip->protocol != IPPROTO_TCP && ip->protocol != IPPROTO_UDP))
		return 0;
	if (!skb->gso_size)
		return skb->len - ETH_HLEN;
	/* A batch of datagrams shares the cost of the kernel's way. */
	if (ip->protocol != IPPROTO_TCP || (void *)(tcp + 1) > (void *)(long)skb->data_end)
		return 0;
	return sizeof(*ip) + (tcp->offset >> 4) * 4 + skb->gso_size;
}

/* send_short tunnels a TCP or UDP packet like the one before it. It returns a negative number if the kernel must do that. */
static __noinline int send_short(struct __sk_buff *skb, __u32 vni, __be32 node)
{
	struct iphdr *ip = (void *)(long)skb->data + ETH_HLEN;
	__u32 zero = 0, *mtu = bpf_map_lookup_elem(&mesh_mtu, &zero), longest, hash, place;
	struct departure *d;
	__u8 ecn;

	if ((void *)(ip + 1) > (void *)(long)skb->data_end || skb->protocol != bpf_htons(ETH_P_IP) || skb->vlan_present)
		return -1;
	longest = longest_segment(skb, ip);
	if (!longest || !mtu || longest > *mtu)
		return -1; /* the kernel sends fragments */
	ecn = ip->tos & ECN;
	hash = bpf_get_hash_recalc(skb);
	place = (hash + ecn) % KNOWN;
	d = bpf_map_lookup_elem(&mesh_departures, &place);
	if (!d)
		return -1;
	if (d->ifindex && d->hash == hash && d->node == node && d->vni == vni && d->ecn == ecn && bpf_jiffies64() - d->at < KEPT_JIFFIES)
		return wrap(skb, d);
	d->ifindex = 0;
	d->hash = hash;
	d->node = node;
	d->vni = vni;
	d->ecn = ecn;
	skb->tc_index = place + 1;
	return -1;
}

/* to_underlay sees the packets that leave through the node's own devices, and keeps the headers that send_short asked for. */
SEC("tc")
int to_underlay(struct __sk_buff *skb)
{
	__u32 place = skb->tc_index - 1;
	struct departure *d;

	if (place >= KNOWN)
		return TCX_NEXT;
	skb->tc_index = 0; /* the device may send through another one */
	d = bpf_map_lookup_elem(&mesh_departures, &place);
	if (!d || d->ifindex || read_outer(skb, &d->outer) || !is_simple(skb, &d->outer))
		return TCX_NEXT;
	if (d->outer.ip.daddr != d->node || d->outer.vni != bpf_htonl(d->vni << 8))
		return TCX_NEXT; /* the packet has waited for ARP, and the place is another connection's */
	d->at = bpf_jiffies64();
	d->id = bpf_get_prandom_u32();
	d->ifindex = skb->ifindex;
	return TCX_NEXT;
}

/* ---- receiving ---- */

#define ARRIVALS 256  /* of each processor */
#define TICKET 0x8000 /* set in tc_index of packets that arrive */

/* Longer TCP packets are probably part of a stream, and the VXLAN device merges them (GRO). That saves more than the shortcut. */
#define LONGEST_SHORT 1200

/* The last packet of a peer and network that was left to the kernel. */
struct arrival {
	__u64 at; /* when it came out of the VXLAN device, in jiffies; zero if it has not */
	__u32 ifindex;
	__be32 from, to, vni;
	__u16 ticket;
	__u8 source_mac[6];
};

struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, ARRIVALS);
	__type(key, __u32);
	__type(value, struct arrival);
} mesh_arrivals SEC(".maps");

static __always_inline struct arrival *arrival_of(__be32 from, __u32 vni)
{
	__u32 place = (((bpf_ntohl(from) ^ vni << 16) * 0x9e3779b1) >> 24) % ARRIVALS;

	return bpf_map_lookup_elem(&mesh_arrivals, &place);
}

static __always_inline __u8 inner_protocol(struct __sk_buff *skb)
{
	__u8 protocol = 0;

	bpf_skb_load_bytes(skb, OUTER_LEN + offsetof(struct iphdr, protocol), &protocol, 1);
	return protocol;
}

/* is_short reports whether the kernel would do no more with the packet than remove its headers. */
static __always_inline int is_short(struct __sk_buff *skb, const struct outer *o)
{
	__u32 length = skb->len - ETH_HLEN;

	if ((o->ip.tos & ECN) == ECN)
		return 0;
	if (skb->gso_size ? inner_protocol(skb) != IPPROTO_TCP : length > LONGEST_SHORT && inner_protocol(skb) != IPPROTO_UDP)
		return 0;
	return bpf_ntohs(o->ip.tot_len) == length && bpf_ntohs(o->udp.len) == length - sizeof(o->ip) && !ip_sum(&o->ip);
}

/* can_be_refused reports whether network policy could replace the unwrapped packet. Not every packet can grow: see resize. */
static __always_inline int can_be_refused(struct __sk_buff *skb)
{
	if (skb->len >= OUTER_LEN + sizeof(struct unreachable) || !required_stages())
		return 1;
	return inner_protocol(skb) == IPPROTO_TCP || !bpf_skb_change_tail(skb, skb->len, 0);
}

#define DECAP_L4_UDP (1ULL << 10) /* BPF_F_ADJ_ROOM_DECAP_L4_UDP */

/*
 * remove_outer returns 0 if it has removed the tunnel's headers. A packet that the card's driver has merged must lose the offloads of a
 * tunnel too, or it could not be forwarded. Kernels that cannot do that refuse the flag, and leave the packet as it is.
 */
static __always_inline int remove_outer(struct __sk_buff *skb)
{
	__u64 how = skb->gso_size ? BPF_F_ADJ_ROOM_FIXED_GSO | DECAP_L4_UDP : 0;

	return bpf_skb_adjust_room(skb, -(int)OVERHEAD, BPF_ADJ_ROOM_MAC, how);
}

/*
 * unwrap removes the headers of a tunnelled packet, if the last one that came the same way has passed the kernel. So it
 * overtakes no other. It returns the sender and the VNI in one number, or zero if the packet is left to the kernel.
 */
static __noinline __u64 unwrap(struct __sk_buff *skb)
{
	struct arrival *a;
	struct outer o;
	__u32 vni;
	int simple;

	if (skb->pkt_type != PACKET_HOST || read_outer(skb, &o))
		return 0;
	vni = bpf_ntohl(o.vni) >> 8;
	a = arrival_of(o.ip.saddr, vni);
	if (!a)
		return 0;
	simple = is_simple(skb, &o);
	if (simple && a->at && bpf_jiffies64() - a->at < KEPT_JIFFIES && a->ifindex == skb->ifindex && a->from == o.ip.saddr &&
	    a->to == o.ip.daddr && a->vni == o.vni && same_mac(a->source_mac, o.eth.h_source) && is_short(skb, &o) && can_be_refused(skb) &&
	    !remove_outer(skb)) {
		bpf_skb_store_bytes(skb, 0, &o.inner, ETH_HLEN, 0); /* cannot fail: the header was just moved */
		return (__u64)o.ip.saddr << 32 | vni;
	}
	a->at = 0;
	a->ifindex = skb->ifindex;
	a->from = o.ip.saddr;
	a->to = o.ip.daddr;
	a->vni = o.vni;
	__builtin_memcpy(a->source_mac, o.eth.h_source, 6);
	a->ticket = (a->ticket + 1) | TICKET;
	if (simple)
		skb->tc_index = a->ticket;
	return 0;
}

/* arrived notes that a packet has come out of the VXLAN device. */
static __always_inline void arrived(struct __sk_buff *skb, const struct mesh_addr *from, __u32 vni)
{
	struct arrival *a = skb->tc_index & TICKET ? arrival_of(from->w[3], vni) : NULL;

	if (a && a->ticket == skb->tc_index && a->from == from->w[3])
		a->at = bpf_jiffies64();
	skb->tc_index = 0;
}

#endif
