/* SPDX-License-Identifier: GPL-2.0 */
/* The ways on which a packet leaves: to a container, to this node, or to another one. */
#ifndef MESH_SEND_H
#define MESH_SEND_H

#include "packet.h"
#include "cipher.h"
#include "direct.h"
#include "entered.h"
#include "shortcut.h"
#include "to_container.h"
#include "transport.h"

/* The length of struct bpf_tunnel_key before Linux 5.19. There nftables sets the source: see overlay/nft/source.go. */
#define KEY_WITHOUT_SOURCE offsetof(struct bpf_tunnel_key, local_ipv4)

/* set_source sets the outer source address, if this node has one of the same IP version as the destination. */
static __always_inline void set_source(struct bpf_tunnel_key *key, const struct mesh_addr *node)
{
	__u32 zero = 0;
	struct mesh_addr *source = bpf_map_lookup_elem(&mesh_source, &zero);

	if (!source || is_v4(source) != is_v4(node))
		return;
	if (is_v4(source))
		key->local_ipv4 = bpf_ntohl(source->w[3]);
	else
		__builtin_memcpy(key->local_ipv6, source->w, 16);
}

/* tunnel sends the packet to another node. The outer packet may be fragmented: with DF set, packets that are too long would be lost silently. */
static __always_inline int tunnel(struct __sk_buff *skb, __u32 vni, const struct mesh_addr *node)
{
	struct config *c = config();
	struct bpf_tunnel_key key = {};
	__u64 flags = BPF_F_ZERO_CSUM_TX, omitted = 0;
	int inside = vni && !sends_plain(vni, node); /* VNI 0 is for probes of the plain tunnel */

	if (!c || !c->vxlan_ifindex)
		return drop(DROP_NO_TUNNEL);
	if (inside) {
		struct cipher *to = bpf_map_lookup_elem(&mesh_ciphers, node);

		if (!to || no_addr(&to->inside))
			return drop(DROP_NOT_ENCRYPTED);
		node = &to->inside;
	} else {
		set_source(&key, node);
	}
	key.tunnel_id = vni;
	key.tunnel_ttl = 64;
	if (is_v4(node)) {
		int sent = inside ? -1 : send_short(skb, vni, node->w[3]);

		if (sent >= 0)
			return sent;
		key.remote_ipv4 = bpf_ntohl(node->w[3]);
		if (inside || switched(SWITCH_CHECKSUM))
			omitted = BPF_F_ZERO_CSUM_TX;
	} else {
		__builtin_memcpy(key.remote_ipv6, node->w, 16);
		/* UDP over IPv6 must have a checksum (RFC 8200). */
		flags = BPF_F_TUNINFO_IPV6;
		clamp_narrow(skb);
	}
	/* If nftables sets the source, there can be no checksum. */
	if (bpf_skb_set_tunnel_key(skb, &key, sizeof(key), flags & ~omitted) && bpf_skb_set_tunnel_key(skb, &key, KEY_WITHOUT_SOURCE, flags))
		return drop(DROP_NO_TUNNEL);
	return bpf_redirect(c->vxlan_ifindex, 0);
}

static __always_inline int to_node(struct __sk_buff *skb)
{
	struct mesh_addr node = {{skb->cb[1], skb->cb[2], skb->cb[3], skb->cb[4]}};

	return tunnel(skb, MESH_CB_VNI(skb->cb[0]), &node);
}

/*
 * return_directly sends a container's answer with the source address of the node where the
 * client's connection entered. Nodes that send each other direct frames do so on links
 * where frames with foreign source addresses arrive. The answer leaves on that link only
 * if it also is the route to the client, and no IPsec policy may apply. Otherwise it is tunnelled to the entry node.
 */
static __always_inline int return_directly(struct __sk_buff *skb, const struct packet *p)
{
	struct mesh_addr entry = {{skb->cb[1], skb->cb[2], skb->cb[3], skb->cb[4]}};
	__u32 *link = switched(SWITCH_DIRECT) ? bpf_map_lookup_elem(&mesh_direct, &entry) : NULL;
	__u32 ifindex = link ? *link : 0;

	if (ifindex && !switched(SWITCH_OUTPUT) && leaves_by(skb, p, ifindex))
		return bpf_redirect_neigh(ifindex, NULL, 0, 0);
	return to_node(skb);
}

/* to_endpoint delivers here or sends to the endpoint's node. */
static __always_inline int to_endpoint(struct __sk_buff *skb, __u32 vni, const struct endpoint *to)
{
	if (to->flags & ENDPOINT_HOST)
		return drop(DROP_NO_ENDPOINT);
	if (to->ifindex)
		return deliver(skb, to);

	struct mesh_addr node = to->node;

	if (to->flags & ENDPOINT_ENCRYPTED)
		return encrypt(skb, &node);
	if (!(to->flags & ENDPOINT_TUNNEL)) {
		int sent = send_direct(skb, &node);

		if (sent >= 0)
			return sent;
	}

	struct decision d = { .vni = vni, .node = node };

	keep(skb, &d);
	return tunnel(skb, vni, &node);
}

/* send_kept sends a packet like the one before it, which did not leave through the tunnel. */
static __always_inline int send_kept(struct __sk_buff *skb, const struct decision *d)
{
	if (!d->closing || !d->here)
		return send_frame(skb, d);
	mark(again(skb), d->vni, &d->node);
	return to_policy(skb, d->ifindex, d->macs);
}

/* send_cached sends a packet like the one before it. It returns a negative number if there is no decision. */
static __always_inline int send_cached(struct __sk_buff *skb, const struct decision *d)
{
	struct mesh_addr node;

	if (!d)
		return -1;
	if (d->ifindex)
		return send_kept(skb, d);
	node = d->node;
	return tunnel(skb, d->vni, &node);
}

/* in_network reports whether an address is in a subnet of a network. */
static __always_inline int in_network(__u32 vni, const struct mesh_addr *addr)
{
	struct subnet_key key = { .prefixlen = 128, .addr = *addr };
	__u32 *of = bpf_map_lookup_elem(&mesh_subnets, &key);

	return of && *of == vni;
}

#endif
