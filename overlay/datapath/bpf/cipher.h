/* SPDX-License-Identifier: GPL-2.0 */
/* Packets to and from WireGuard devices. The design is described in overlay/DESIGN.md. */
#ifndef MESH_CIPHER_H
#define MESH_CIPHER_H

#include "packet.h"
#include "transport.h"

static __always_inline int encrypted(__u32 vni)
{
	return bpf_map_lookup_elem(&mesh_encrypted, &vni) != NULL;
}

/* peer_flags returns the flags of a node, or zero if it is no peer. */
static __always_inline __u32 peer_flags(const struct mesh_addr *node)
{
	__u32 *flags = bpf_map_lookup_elem(&mesh_peers, node);

	return flags ? *flags : 0;
}

/* sends_plain reports whether a network's packets to a node need no WireGuard. */
static __always_inline int sends_plain(__u32 vni, const struct mesh_addr *node)
{
	return (peer_flags(node) & (PEER_KNOWN | PEER_ENCRYPT)) == PEER_KNOWN && !encrypted(vni);
}

/* accepts_plain reports whether a network's packets from a node need no WireGuard. */
static __always_inline int accepts_plain(__u32 vni, const struct mesh_addr *node)
{
	return !(peer_flags(node) & PEER_SEALED) && !encrypted(vni);
}

static __always_inline int no_addr(const struct mesh_addr *a)
{
	return (a->w[0] | a->w[1] | a->w[2] | a->w[3]) == 0;
}

/* encrypt sends the packet into the WireGuard device for the node's key. WireGuard finds the peer by the destination address. */
static __always_inline int encrypt(struct __sk_buff *skb, const struct mesh_addr *node)
{
	struct cipher *c = bpf_map_lookup_elem(&mesh_ciphers, node);

	if (!c)
		return drop(DROP_NOT_ENCRYPTED);
	clamp_narrow(skb);
	return bpf_redirect(c->ifindex, 0); /* which takes the Ethernet header off */
}

/* Mark of packets from WireGuard while they pass through the node's stack. Other machines cannot set it. */
#define INSIDE_MARK 0x6d777367
#define INSIDE_MASK 0x00ffffff /* the rules for the host's firewall change the other bits */

/* from_inside reports whether a tunnelled packet arrived through WireGuard, and replaces its source by the node's address. */
static __always_inline int from_inside(struct __sk_buff *skb, struct mesh_addr *from)
{
	struct mesh_addr *node = (skb->mark ^ INSIDE_MARK) & INSIDE_MASK ? NULL : bpf_map_lookup_elem(&mesh_inside, from);

	if (!node)
		return 0;
	skb->mark = 0;
	*from = *node;
	return 1;
}

/*
 * in_order reports whether a tunnelled packet may belong to the network. Packets of a sealed peer or an encrypted mesh network must
 * arrive through WireGuard. Those of other encrypted networks never use the tunnel, where their source could not be verified.
 */
static __always_inline int in_order(__u32 vni, int inside, __u32 peer)
{
	__u32 *how = bpf_map_lookup_elem(&mesh_encrypted, &vni);

	return inside ? !how || *how != ENCRYPTED_BARE : !how && !(peer & PEER_SEALED);
}

/* for_node reports whether a packet from WireGuard is for the node's own stack: one of the tunnel, or of gossip. */
static __always_inline int for_node(struct __sk_buff *skb)
{
	__be32 addrs[2];

	if (skb->protocol != bpf_htons(ETH_P_IP) || bpf_skb_load_bytes(skb, offsetof(struct iphdr, saddr), addrs, sizeof(addrs)))
		return 0;
	return (bpf_ntohl(addrs[0] & addrs[1]) >> 28) == 0xf; /* wellknown.InsidePrefix */
}

/* for_tunnel is like for_node for release 0.8, which may have the tunnel in IPv6 (overlay/release08.go). */
static __always_inline int for_tunnel(struct __sk_buff *skb)
{
	struct {
		struct ipv6hdr ip;
		struct udphdr udp;
	} __attribute__((packed)) h;
	struct config *c = config();
	struct mesh_addr from;

	if (skb->protocol != bpf_htons(ETH_P_IPV6) || bpf_skb_load_bytes(skb, 0, &h, sizeof(h)) || h.ip.nexthdr != IPPROTO_UDP)
		return 0;
	__builtin_memcpy(&from, &h.ip.saddr, 16);
	return c && h.udp.dest == c->vxlan_port && bpf_map_lookup_elem(&mesh_inside, &from) != NULL;
}

/* put_header adds the Ethernet header that containers' interfaces need. */
static __always_inline int put_header(struct __sk_buff *skb)
{
	struct config *c = config();
	struct ethhdr eth;

	if (!c || bpf_skb_change_head(skb, sizeof(eth), 0))
		return -1;
	__builtin_memcpy(eth.h_dest, c->router_mac, 6);
	__builtin_memcpy(eth.h_source, c->router_mac, 6);
	eth.h_proto = skb->protocol;
	return bpf_skb_store_bytes(skb, 0, &eth, sizeof(eth), 0);
}

#endif
