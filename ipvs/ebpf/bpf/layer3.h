/* SPDX-License-Identifier: GPL-2.0 */
/*
 * Packets from devices without an Ethernet header, such as those of VPNs. All other code reads frames, and containers and the
 * tunnel need them. So packets that may be for a published port get a header. The node's own stack ignores it, and the kernel
 * removes it from packets that are redirected to such a device.
 */
#ifndef MESH_IPVS_LAYER3_H
#define MESH_IPVS_LAYER3_H

#include "packet.h"

/* The first bytes of an IP header. They include the source address of IPv4, and half of that of IPv6. */
struct ip_start {
	__u64 w[2];
};

static __always_inline int starts_at(struct __sk_buff *skb, __u32 offset, const struct ip_start *ip)
{
	struct ip_start at;

	return !bpf_skb_load_bytes(skb, offset, &at, sizeof(at)) && at.w[0] == ip->w[0] && at.w[1] == ip->w[1];
}

/*
 * link_header returns the number of bytes before the IP header, which programs cannot read directly: 0, L3, or -1 for any
 * other. Packets from IPsec interfaces still have the Ethernet header of the encrypted packet.
 */
static __always_inline int link_header(struct __sk_buff *skb)
{
	struct ip_start ip;

	if (bpf_skb_load_bytes_relative(skb, 0, &ip, sizeof(ip), BPF_HDR_START_NET))
		return -1;
	if (starts_at(skb, 0, &ip))
		return 0;
	return starts_at(skb, L3, &ip) ? L3 : -1;
}

/* put_header adds an Ethernet header without addresses. It returns non-zero if that fails. */
static __always_inline int put_header(struct __sk_buff *skb)
{
	__be16 protocol = skb->protocol;

	return bpf_skb_change_head(skb, L3, 0) || bpf_skb_store_bytes(skb, offsetof(struct ethhdr, h_proto), &protocol, sizeof(protocol), 0);
}

#endif
