/* SPDX-License-Identifier: GPL-2.0 */
/* Packets on the node's own devices: from outside, direct frames of peers, and from the node itself on lo. */
#ifndef MESH_FROM_OUTSIDE_H
#define MESH_FROM_OUTSIDE_H

#include "from_peer.h"

static __always_inline int forward_node(struct __sk_buff *skb)
{
	__u32 vni = MESH_CB_VNI(skb->cb[0]), verdict = MESH_CB_VERDICT(skb->cb[0]), note = skb->cb[1];
	struct config *c = config();
	struct endpoint *to = NULL;
	struct packet p;
	struct self *self;
	__u8 macs[12];
	__u32 zero = 0;

	if (verdict == MESH_NEXT || !c)
		return TCX_NEXT;
	self = bpf_map_lookup_elem(&mesh_self, &zero);
	if (!self)
		return TCX_NEXT;
	untag(skb);
	clamp_mss(skb, skb->protocol == bpf_htons(ETH_P_IPV6));
	if (verdict != MESH_TO_NODE) {
		if (parse(skb, &p))
			return drop(DROP_NOT_IP);
		to = endpoint(vni, &p.dst);
		if (!to)
			return drop(DROP_NO_ENDPOINT);
		if (!note) {
			int sent = enter_directly(skb, vni, to);

			if (sent >= 0)
				return sent;
		}
	}
	/* Frames on lo have no MACs, and a VXLAN device drops frames with a zero source. */
	__builtin_memcpy(macs, c->router_mac, 6);
	__builtin_memcpy(macs + 6, self->mac, 6);
	if (verdict == MESH_DELIVER && note)
		__builtin_memcpy(macs + MESH_NOTE_AT, &note, sizeof(note));
	if (bpf_skb_store_bytes(skb, 0, macs, sizeof(macs), 0))
		return drop(DROP_NO_ENDPOINT);
	return to ? to_endpoint(skb, vni, to) : to_node(skb);
}

SEC("tc")
int forward_underlay(struct __sk_buff *skb)
{
	return forward_node(skb);
}

SEC("tc")
int forward_local(struct __sk_buff *skb)
{
	return forward_node(skb);
}

/*
 * pull_ports makes the headers directly readable, up to the end of a UDP header. Some drivers leave them in a page. A packet of the
 * tunnel that is not recognised would be overtaken by those that take the shortcut.
 */
static __always_inline void pull_ports(struct __sk_buff *skb)
{
	pull(skb, ip_headers(skb) + sizeof(struct udphdr));
}

/*
 * not_ours quickly recognises packets that no balancer needs. This program sees each
 * packet of the tunnel before it is unpacked and merged, about thirty times as many.
 */
static __always_inline int not_ours(struct __sk_buff *skb)
{
	void *data = (void *)(long)skb->data;
	void *end = (void *)(long)skb->data_end;
	struct iphdr *ip = data + sizeof(struct ethhdr);
	struct udphdr *udp = (void *)(ip + 1);
	struct config *c;

	if (skb->protocol == bpf_htons(ETH_P_IPV6)) {
		struct ipv6hdr *ip6 = data + sizeof(struct ethhdr);
		struct udphdr *udp6 = (void *)(ip6 + 1);

		if ((void *)(udp6 + 1) > end || ip6->nexthdr != IPPROTO_UDP)
			return 0;
		c = config();
		return c && udp6->dest == c->vxlan_port;
	}
	if (skb->protocol != bpf_htons(ETH_P_IP))
		return 1;
	if ((void *)(udp + 1) > end)
		return 0; /* let the balancer look */
	if (ip->protocol != IPPROTO_UDP || ip->ihl != 5)
		return 0;
	c = config();
	return c && udp->dest == c->vxlan_port;
}

/*
 * for_network reports whether a packet to a subnet of a network is meant for that network. Otherwise it is for a machine outside that has
 * such an address. Only the mesh network takes packets of other sources: those of clients.
 */
static __always_inline int for_network(__u32 vni, const struct packet *p)
{
	struct endpoint *to = endpoint(vni, &p->dst);

	return in_network(vni, &p->src) || (to && (to->ifindex ? on_mesh(to->ifindex) : to->flags & ENDPOINT_HOST));
}

/* The priority of responses to a container's connections to the outside, if a bridge has translated them already: see nft/bridged.go. */
#define RESPONSE_PRIORITY 0x4c000000

/*
 * from_link returns a negative number if the packet is not for an overlay
 * network. Otherwise it must come from a container of a peer, in a frame from
 * that peer, for a container of this node on the same network, or it is dropped.
 */
static __always_inline int from_link(struct __sk_buff *skb)
{
	struct subnet_key key = { .prefixlen = 128 };
	struct endpoint *from;
	struct mesh_addr node;
	struct packet p;
	__u32 *vni;

	if (parse(skb, &p))
		return -1;
	key.addr = p.dst;
	vni = bpf_map_lookup_elem(&mesh_subnets, &key);
	from = vni ? endpoint(*vni, &p.src) : NULL;
	if (!vni || (!from && !for_network(*vni, &p)))
		return skb->pkt_type == PACKET_HOST ? returned(skb, &p) : -1;
	/* Frames that a switch floods are not addressed to this node. */
	if (skb->pkt_type != PACKET_HOST)
		return drop(DROP_UNKNOWN_PEER);

	int probed = answer_probe(skb);

	if (probed >= 0)
		return probed;
	if (!from || from->flags & (ENDPOINT_TUNNEL | ENDPOINT_HOST))
		return skb->priority == RESPONSE_PRIORITY ? -1 : entered(skb, *vni, &p);
	if (from->ifindex || from->flags & ~ENDPOINT_ENCRYPTED)
		return drop(DROP_FORGED_ADDRESS);
	node = from->node;
	if (from->flags && !accepts_plain(*vni, &node))
		return drop(DROP_NOT_ENCRYPTED);
	if (!is_sender(skb, &node, p.source_mac))
		return drop(DROP_UNKNOWN_PEER);
	untag(skb);
	mark(skb, *vni, &node);
	return pass_from_peer(skb);
}

/*
 * is_vlan reports whether the frame is on a VLAN. The device of that VLAN has this program, too. The kernel has already
 * removed the tag from the frame, whatever the network card does. VLAN 0 means none (IEEE 802.1Q, priority tags).
 */
#define VLAN_ID 0xfff

static __always_inline int is_vlan(struct __sk_buff *skb)
{
	return skb->vlan_present && skb->vlan_tci & VLAN_ID;
}

SEC("tc")
int from_underlay(struct __sk_buff *skb)
{
	struct mesh_addr none = {};

	if (is_vlan(skb))
		return TCX_NEXT;
	pull_ports(skb);
	if (not_ours(skb))
		return from_outer(skb);
	if (switched(SWITCH_DIRECT)) {
		int taken = skb->pkt_type == PACKET_HOST ? send_cached(skb, known(skb)) : -1;

		skb = again(skb);
		if (taken < 0)
			taken = from_link(skb);
		if (taken >= 0)
			return taken;
	}
	mark(skb, 0, &none);
	bpf_tail_call(skb, &mesh_stages, MESH_BALANCE_UNDERLAY);
	return TCX_NEXT;
}

/* Offset of the receiving node's address in such a frame. */
#define PROBE_TO 49

/*
 * send_probe tunnels a frame of ETH_P_PROBE, which meshd sends on lo so that it takes the path of containers' packets. If the message is in a
 * TCP segment, the frame becomes one of IPv4: see overlay/probe/tcp.go.
 */
static __always_inline int send_probe(struct __sk_buff *skb)
{
	__be16 ipv4 = bpf_htons(ETH_P_IP);
	__u32 at = PROBE_TO;
	struct mesh_addr node;
	__u8 first = 0;

	bpf_skb_load_bytes(skb, ETH_HLEN, &first, 1);
	if (first == 0x45 && !bpf_skb_store_bytes(skb, 2 * ETH_ALEN, &ipv4, sizeof(ipv4), 0))
		at += 40; /* the headers of IPv4 and TCP */
	if (bpf_skb_load_bytes(skb, at, &node, sizeof(node)))
		return TCX_NEXT;
	return tunnel(skb, 0, &node);
}

/* from_layer3 runs on devices without an Ethernet header, such as those of VPNs. They carry no direct frames. */
SEC("tc")
int from_layer3(struct __sk_buff *skb)
{
	struct mesh_addr none = {};

	mark(skb, 0, &none);
	skb->cb[2] = MESH_LAYER3;
	bpf_tail_call(skb, &mesh_stages, MESH_BALANCE_UNDERLAY);
	return TCX_NEXT;
}

SEC("tc")
int from_local(struct __sk_buff *skb)
{
	struct mesh_addr none = {};

	if (skb->protocol == bpf_htons(ETH_P_PROBE))
		return send_probe(skb);
	if (not_ours(skb))
		return TCX_NEXT;
	mark(skb, 0, &none);
	bpf_tail_call(skb, &mesh_stages, MESH_BALANCE_LOCAL);
	return TCX_NEXT;
}

#endif
