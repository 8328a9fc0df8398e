/* SPDX-License-Identifier: GPL-2.0 */
/* Containers with a fixed address for outgoing traffic. The kernel routes and translates their packets: see overlay/DESIGN.md. */
#ifndef MESH_EXIT_H
#define MESH_EXIT_H

#include "internal.h"

#define IFACE_EXIT 0x100    /* on the mesh network, of such a container */
#define ENDPOINT_EXIT 0x100 /* such a container on another node, whose packets may leave here */

/* The kernel discards packets with this mark, unless nftables replaces it (rule.MarkUnsorted). */
#define EXIT_MARK 0x65000000

/* is_exit_mac reports whether a frame with this destination is on its way to or from a gateway (link.EgressMAC). */
static __always_inline int is_exit_mac(const __u8 *mac)
{
	return mac[5] == 0x65 && mac[4] == 0x68 && mac[3] == 0x73 && mac[2] == 0x65 && mac[1] == 0x6d && mac[0] == 0x02;
}

static __always_inline int is_exit_frame(struct __sk_buff *skb)
{
	struct ethhdr *eth = (void *)(long)skb->data;

	return (void *)(eth + 1) <= (void *)(long)skb->data_end && is_exit_mac(eth->h_dest);
}

/* from_exit passes such a frame to the node's stack, if it is for such a container, or comes from its node. */
static __always_inline int from_exit(struct __sk_buff *skb, __u32 vni, const struct mesh_addr *node, const struct packet *p)
{
	struct endpoint *e = endpoint(vni, &p->dst);

	if (e) {
		struct iface *to = bpf_map_lookup_elem(&mesh_ifaces, &e->ifindex);

		if (!to || !(to->flags & IFACE_EXIT))
			return drop(DROP_ISOLATED);
	} else {
		e = endpoint(vni, &p->src);
		if (!e || !(e->flags & ENDPOINT_EXIT) || !same_addr(&e->node, node))
			return drop(DROP_NO_ENDPOINT);
	}
	skb->mark = EXIT_MARK;
	bpf_skb_change_type(skb, PACKET_HOST);
	return TC_ACT_OK;
}

#endif
