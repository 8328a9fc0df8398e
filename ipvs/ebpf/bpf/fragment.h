/* SPDX-License-Identifier: GPL-2.0 */
/* Whose share of the map fragments a packet counts for. */
#ifndef MESH_IPVS_FRAGMENT_H
#define MESH_IPVS_FRAGMENT_H

#include "../../../overlay/datapath/bpf/stage/fragment.h"
#include "flow.h"

/* remember_first stores the ports of s->p, a first fragment of s->holder. Verified by itself, see choose. */
__noinline int remember_first(__u32 vni, __u32 outside)
{
	struct scratch *s = get_scratch();

	if (s)
		remember_ports(&s->p, vni, fragment_usage(s->holder.vni, &s->holder.addr, outside && s->p.v6), outside);
	return 0;
}

/*
 * forget_first removes the ports of an earlier packet with the identifier of s->p, a first fragment that is not ours. Otherwise the
 * following fragments would go to that packet's backend. Verified by itself, see choose.
 */
__noinline int forget_first(__u32 vni)
{
	struct scratch *s = get_scratch();
	struct fragment_key k;

	if (!s)
		return 0;
	fragment_of(&k, &s->p, vni);
	bpf_map_delete_elem(&fragments, &k);
	return 0;
}

/* remember stores the ports of a first fragment, which counts for the source from. The following ones do not contain them. */
static __always_inline void remember(struct scratch *s, __u32 vni, const struct mesh_addr *from, int outside)
{
	if (!s->p.first || !has_ports(&s->p))
		return;
	holder_of(s, vni, from);
	remember_first(vni, outside);
}

/* remember_of_node does so for a container of another node. It counts for that node, which may have forged the source and the network. */
static __always_inline void remember_of_node(struct __sk_buff *skb, struct scratch *s, __u32 vni)
{
	struct client_key node = { .addr = {{skb->cb[1], skb->cb[2], skb->cb[3], skb->cb[4]}} };

	if (!s->p.first || !has_ports(&s->p))
		return;
	s->holder = node;
	remember_first(vni, 0);
}

#endif
