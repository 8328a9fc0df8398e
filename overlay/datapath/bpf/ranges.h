/* SPDX-License-Identifier: GPL-2.0 */
/* Containers that route or use more addresses than their own: see "Ranges" in overlay/DESIGN.md. */
#ifndef MESH_RANGES_H
#define MESH_RANGES_H

#include "send.h"

#define IFACE_ROUTER MESH_ROUTER
#define ENDPOINT_BESIDE_ROUTER 0x40 /* a container of this node whose network has ranges */

struct range_key {
	__u32 prefixlen;
	__u32 vni;
	__u32 v6; /* ::/0 contains no IPv4 address */
	struct mesh_addr addr;
};

struct {
	__uint(type, BPF_MAP_TYPE_LPM_TRIE);
	__uint(max_entries, 65536);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct range_key);
	__type(value, struct endpoint);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
} mesh_ranges SEC(".maps");

/* network_of returns the VNI of the subnet that has an address, or zero. */
static __noinline __u32 network_of(const struct mesh_addr *addr)
{
	struct subnet_key key = { .prefixlen = 128, .addr = *addr };
	__u32 *vni = bpf_map_lookup_elem(&mesh_subnets, &key);

	return vni ? *vni : 0;
}

/* router returns the container that routes the address `far`, for packets whose other address `near` is on the network. */
static __noinline struct endpoint *router(__u32 vni, const struct mesh_addr *far, const struct mesh_addr *near)
{
	struct range_key key = { .prefixlen = 64 + 128, .vni = vni, .v6 = !is_v4(far), .addr = *far };

	if (link_local(far)) /* with such a source, the router of ::/0 could send router advertisements and redirects */
		return NULL;
	if (is_v4(far) != is_v4(near) || network_of(far) || network_of(near) != vni)
		return NULL;
	return bpf_map_lookup_elem(&mesh_ranges, &key);
}

/* may_use reports whether a container may send a packet whose source is not its own address. */
static __always_inline int may_use(__u32 ifindex, const struct iface *in, const struct packet *p)
{
	struct endpoint *from;

	if (!(in->flags & IFACE_ROUTER) || p->v6 == is_v4(&p->src))
		return 0;
	from = endpoint(in->vni, &p->src) ?: router(in->vni, &p->src, &p->dst);
	return from && from->ifindex == ifindex;
}

/* needs_tunnel reports whether a container's packet would be a direct frame with a routed source, which no node accepts. */
static __always_inline int needs_tunnel(const struct iface *in, const struct endpoint *to, const struct packet *p)
{
	return in->flags & IFACE_ROUTER && !to->ifindex && !to->flags && !network_of(&p->src);
}

/* is_foreign reports whether a peer's packet may not have its source. The router's node need not know all subnets within a range. */
static __always_inline int is_foreign(__u32 vni, const struct endpoint *to, const struct packet *p)
{
	return to->flags & ENDPOINT_BESIDE_ROUTER && network_of(&p->src) != vni && !router(vni, &p->src, &p->dst);
}

#endif
