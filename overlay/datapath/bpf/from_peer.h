/* SPDX-License-Identifier: GPL-2.0 */
/* Packets from other nodes, through the tunnel or through WireGuard. */
#ifndef MESH_FROM_PEER_H
#define MESH_FROM_PEER_H

#include "multicast.h"
#include "ranges.h"
#include "send.h"

/* The EtherType of the frames with which meshd tests the tunnel (overlay/probe/tunnel.go). It receives those that from_tunnel accepts. */
#define ETH_P_PROBE 0x88b5

static __always_inline int forward_to(struct __sk_buff *skb, const struct packet *p)
{
	__u32 vni = MESH_CB_VNI(skb->cb[0]), verdict = MESH_CB_VERDICT(skb->cb[0]);

	if (verdict == MESH_TO_NODE)
		return to_node(skb);

	struct endpoint *to = endpoint(vni, &p->dst) ?: router(vni, &p->dst, &p->src);

	if (!to)
		return drop(DROP_NO_ENDPOINT);
	if (is_foreign(vni, to, p))
		return drop(DROP_FORGED_ADDRESS);
	if (verdict == MESH_ANSWER)
		return drop(DROP_ISOLATED);
	/* Never forward a plain packet to another node: two nodes with different states would send it back and forth. */
	if ((verdict == MESH_NEXT || verdict == MESH_PLAIN) && !to->ifindex)
		return drop(DROP_NO_ENDPOINT);
	return to_endpoint(skb, vni, to);
}

SEC("tc")
int forward_tunnel(struct __sk_buff *skb)
{
	struct packet p;

	if (parse(skb, &p))
		return drop(DROP_NOT_IP);
	return forward_to(skb, &p);
}

/* pass_from_peer ends a guard. With forward_to inlined, its stack would be too large for Linux 6.1. */
static __always_inline int pass_from_peer(struct __sk_buff *skb)
{
	bpf_tail_call(skb, &mesh_stages, MESH_BALANCE_TUNNEL);
	bpf_tail_call(skb, &mesh_stages, MESH_FORWARD_TUNNEL);
	return drop(DROP_NO_STAGE);
}

/* sender reads the outer source address and the VNI. */
static __always_inline int sender(struct __sk_buff *skb, struct mesh_addr *from, __u32 *vni)
{
	struct bpf_tunnel_key key = {};

	if (!bpf_skb_get_tunnel_key(skb, &key, KEY_WITHOUT_SOURCE, 0))
		*from = v4_mapped(bpf_htonl(key.remote_ipv4));
	else if (!bpf_skb_get_tunnel_key(skb, &key, KEY_WITHOUT_SOURCE, BPF_F_TUNINFO_IPV6))
		__builtin_memcpy(from, key.remote_ipv6, 16);
	else
		return -1;
	*vni = key.tunnel_id;
	return 0;
}

/* from_node handles a packet that a node has tunnelled, without the tunnel's headers. */
static __always_inline int from_node(struct __sk_buff *skb, __u32 vni, struct mesh_addr *from)
{
	struct decision *d = skb->vlan_present ? NULL : known(skb);
	struct packet p;
	__u32 peer;
	int inside;

	if (d && d->vni == vni && same_addr(&d->node, from))
		return send_kept(skb, d);
	skb = again(skb);
	inside = from_inside(skb, from);
	peer = peer_flags(from);
	if (!in_order(vni, inside, peer))
		return drop(DROP_NOT_ENCRYPTED);
	if (!peer)
		return drop(DROP_UNKNOWN_PEER);
	if (skb->vlan_present) /* a tag would go on to the node's own link, with answers to clients */
		return drop(DROP_NOT_IP);
	if (parse(skb, &p))
		return skb->protocol == bpf_htons(ETH_P_PROBE) || skb->protocol == bpf_htons(ETH_P_RELAY) ? TC_ACT_OK : drop(DROP_NOT_IP);
	if (!vni) /* a probe with TCP: packet sockets receive it, and the node's stack ignores it */
		return bpf_skb_change_type(skb, PACKET_OTHERHOST) ? TC_ACT_SHOT : TC_ACT_OK;
	if (is_exit_frame(again(skb)))
		return from_exit(again(skb), vni, from, &p);
	clamp_mss(skb, p.v6);
	mark(skb, vni, from);
	return pass_from_peer(skb);
}

SEC("tc")
int from_tunnel(struct __sk_buff *skb)
{
	struct mesh_addr from = {};
	__u32 vni = 0;

	if (sender(skb, &from, &vni))
		return drop(DROP_UNKNOWN_PEER);
	arrived(skb, &from, vni);
	return from_node(skb, vni, &from);
}

/* from_outer takes a packet of the tunnel on the node's own device, or leaves it to the kernel. */
static __always_inline int from_outer(struct __sk_buff *skb)
{
	__u64 found = unwrap(skb);
	struct mesh_addr from = v4_mapped(found >> 32);

	return found ? from_node(skb, (__u32)found, &from) : TCX_NEXT;
}

/*
 * from_cipher finds the network by the address that is not in a routed range. WireGuard has checked that the
 * source is one of the peer's containers (its AllowedIPs). This program checks that it is on the same network.
 */
SEC("tc")
int from_cipher(struct __sk_buff *skb)
{
	struct endpoint *from;
	struct mesh_addr node;
	struct packet p;
	__u32 vni;

	if (for_node(skb) || for_tunnel(skb)) {
		skb->mark = INSIDE_MARK;
		return TC_ACT_OK;
	}
	if (put_header(skb) || parse(skb, &p))
		return drop(DROP_NOT_IP);
	vni = network_of(&p.dst) ?: network_of(&p.src);
	if (!vni)
		return of_relay(skb, &p) ? TC_ACT_SHOT : drop(DROP_FOREIGN_NETWORK);
	from = endpoint(vni, &p.src) ?: router(vni, &p.src, &p.dst);
	if (!from || from->ifindex || from->flags & ENDPOINT_HOST)
		return drop(DROP_FORGED_ADDRESS);
	node = from->node;
	mark(skb, vni, &node);
	return pass_from_peer(skb);
}

#endif
