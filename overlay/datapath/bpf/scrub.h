/* SPDX-License-Identifier: GPL-2.0 */
/*
 * The last step into a container. Without the fix for CVE-2025-37959, bpf_redirect_peer leaves a packet what the node's stack has attached
 * to it. With a route, the container's stack looks for the socket in the node's namespace. With a tracked connection, the container's
 * firewall does not see the packet, and with the state of IPsec, its stack drops the packet.
 *
 * A redirect to the ingress of a device removes all that (skb_scrub_packet), on every kernel. So packets from the devices in mesh_scrubbed
 * go to the node's end of the container's interface first, where the guard passes them on. Sending them through the veth pair would
 * scrub them too, but drop those above the container's MTU.
 */
#ifndef MESH_SCRUB_H
#define MESH_SCRUB_H

#include "packet.h"

/* Mark of a packet on that detour. The kernel clears the marks that containers set. */
#define SCRUBBED_MARK 0x6d736372

static __always_inline int needs_scrub(const struct __sk_buff *skb)
{
	__u32 ifindex = skb->ifindex;

	return bpf_map_lookup_elem(&mesh_scrubbed, &ifindex) != NULL;
}

/* to_peer hands a packet to the container at the other end of a device. */
static __always_inline int to_peer(struct __sk_buff *skb, __u32 ifindex)
{
	/* Before 6.15 the packet keeps the type it had on the first device, and is ignored. */
	bpf_skb_change_type(skb, PACKET_HOST);
	return bpf_redirect_peer(ifindex, 0);
}

/* scrub starts the detour. */
static __always_inline int scrub(struct __sk_buff *skb, __u32 ifindex)
{
	skb->mark = SCRUBBED_MARK;
	return bpf_redirect(ifindex, BPF_F_INGRESS);
}

/* scrubbed ends it. */
static __always_inline int scrubbed(struct __sk_buff *skb)
{
	skb->mark = 0;
	return to_peer(skb, skb->ifindex);
}

#endif
