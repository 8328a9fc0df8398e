/* SPDX-License-Identifier: GPL-2.0 */
/*
 * Direct frames of the mesh network: connections to published ports, between the node where they enter and the
 * task's node. One end of such a packet is any client, so the source MAC tells which peer sent it.
 */
#ifndef MESH_ENTERED_H
#define MESH_ENTERED_H

#include "cipher.h"
#include "direct.h"
#include "internal.h"

/* send_entered returns a negative number if the packet must be tunnelled. */
static __always_inline int send_entered(struct __sk_buff *skb, __u32 vni, const struct mesh_addr *peer)
{
	__u64 *answer;

	if (!switched(SWITCH_DIRECT))
		return -1;
	answer = bpf_map_lookup_elem(&mesh_answers, peer);
	return answer && *answer & ANSWER_NOTED && sends_plain(vni, peer) ? send_direct(skb, peer) : -1;
}

/* enter_directly sends a client's packet to the task's node. It returns a negative number if the packet must be tunnelled, or is for a container of this node. */
static __always_inline int enter_directly(struct __sk_buff *skb, __u32 vni, const struct endpoint *to)
{
	struct mesh_addr node = to->node;

	return to->flags & ENDPOINT_TUNNEL ? send_entered(skb, vni, &node) : -1;
}

static __always_inline int on_mesh(__u32 ifindex)
{
	struct iface *iface = bpf_map_lookup_elem(&mesh_ifaces, &ifindex);

	return iface && iface->flags & IFACE_MESH;
}

/*
 * to_balancer passes a packet of the mesh network on as if the peer had tunnelled it. Only the balancer knows the
 * connections that may enter at other nodes, so there is no way without it.
 */
static __always_inline int to_balancer(struct __sk_buff *skb, __u32 vni, const struct mesh_addr *peer, const __u8 *source_mac)
{
	__u8 none[6] = {};

	/* The balancer would take this MAC for a note of an entry node: see hook.h. */
	if (source_mac[2] == 0xd5 && source_mac[3] == 0 && bpf_skb_store_bytes(skb, offsetof(struct ethhdr, h_source), none, sizeof(none), 0))
		return drop(DROP_NOT_IP);
	untag(skb);
	mark(skb, vni, peer);
	bpf_tail_call(skb, &mesh_stages, MESH_BALANCE_TUNNEL);
	return drop(DROP_ISOLATED);
}

/*
 * entered takes a client's packet for a container of this node from the peer where it entered. Processes of a node without an
 * IPv4 address call from the mesh network's gateway, which every node has. So it takes the answers to them, too.
 */
static __always_inline int entered(struct __sk_buff *skb, __u32 vni, const struct packet *p)
{
	struct endpoint *to = endpoint(vni, &p->dst);
	struct mesh_addr *peer, node;

	if (!to || (!to->ifindex && !(to->flags & ENDPOINT_HOST)))
		return drop(DROP_NO_ENDPOINT);
	if (to->ifindex && !on_mesh(to->ifindex))
		return drop(DROP_FORGED_ADDRESS);
	peer = sender_of(skb, p->source_mac);
	if (!peer)
		return drop(DROP_UNKNOWN_PEER);
	node = *peer;
	if (!accepts_plain(vni, &node))
		return drop(DROP_NOT_ENCRYPTED);
	return to_balancer(skb, vni, &node, p->source_mac);
}

/* returned takes the answer of a peer's container to a client that entered here. It returns a negative number for other packets. */
static __always_inline int returned(struct __sk_buff *skb, const struct packet *p)
{
	struct subnet_key key = { .prefixlen = 128, .addr = p->src };
	struct mesh_addr *peer = sender_of(skb, p->source_mac), node;
	struct endpoint *from;
	__u32 *vni;

	if (!peer)
		return -1;
	node = *peer;
	vni = bpf_map_lookup_elem(&mesh_subnets, &key);
	if (!vni)
		return -1;
	from = endpoint(*vni, &p->src);
	if (!from || !(from->flags & ENDPOINT_TUNNEL) || !same_addr(&from->node, &node) || !accepts_plain(*vni, &node))
		return -1;
	return to_balancer(skb, *vni, &node, p->source_mac);
}

#endif
