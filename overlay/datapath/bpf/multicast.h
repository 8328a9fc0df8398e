/* SPDX-License-Identifier: GPL-2.0 */
/* Multicast and broadcast. The programs drop them all. Where a network has them, overlay/multicast has taken a copy before. */
#ifndef MESH_MULTICAST_H
#define MESH_MULTICAST_H

#include "packet.h"

/* What relays send each other through the tunnel, and through WireGuard. */
#define ETH_P_RELAY 0x88b6
#define IPPROTO_RELAY 253

/* to_group reports whether a container's packet is multicast or broadcast. */
static __always_inline int to_group(const struct iface *in, const struct packet *p)
{
	__u32 hosts = bpf_htonl((1U << (in->host_bits & 31)) - 1);

	return p->multicast || (!p->v6 && in->host_bits > 1 && p->dst.w[3] == (in->addr4.w[3] | hosts));
}

/* of_relay reports whether a packet from WireGuard was for the relay, or a probe of meshd. */
static __always_inline int of_relay(struct __sk_buff *skb, const struct packet *p)
{
	__u8 next = 0;

	return p->v6 && !bpf_skb_load_bytes(skb, sizeof(struct ethhdr) + offsetof(struct ipv6hdr, nexthdr), &next, 1) && next == IPPROTO_RELAY;
}

#endif
