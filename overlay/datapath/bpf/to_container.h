/* SPDX-License-Identifier: GPL-2.0 */
/* Packets to containers of this node, and their way through MESH_POLICY_IN. */
#ifndef MESH_TO_CONTAINER_H
#define MESH_TO_CONTAINER_H

#include "known.h"
#include "nd.h"

/* Mark of a refusal that is sent in a container's name. The kernel clears the marks that containers set. */
#define REFUSAL_MARK 0x6d726566

static __always_inline struct delivery *delivery(void)
{
	__u32 zero = 0;

	return bpf_map_lookup_elem(&mesh_delivery, &zero);
}

/* to_policy passes a packet for a container's interface to MESH_POLICY_IN. Packets of the node's stack need no MACs. */
static __always_inline int to_policy(struct __sk_buff *skb, __u32 ifindex, const __u8 *macs)
{
	struct delivery *d = delivery();

	if (!d)
		return TC_ACT_SHOT;
	d->ifindex = ifindex;
	d->from_stack = !macs;
	if (macs)
		__builtin_memcpy(d->macs, macs, sizeof(d->macs));
	bpf_tail_call(skb, &mesh_stages, MESH_POLICY_IN);
	return drop(DROP_NO_STAGE);
}

/* deliver hands the packet to a container of this node. */
static __always_inline int deliver(struct __sk_buff *skb, const struct endpoint *to)
{
	struct config *c = config();
	__u32 ifindex = to->ifindex;
	__u8 macs[12];

	if (!c)
		return drop(DROP_NO_ENDPOINT);
	__builtin_memcpy(macs, to->mac, 6);
	__builtin_memcpy(macs + 6, c->router_mac, 6);
	if (required_stages() & MESH_REQUIRED(MESH_POLICY_IN))
		return to_policy(skb, ifindex, macs);
	return send_and_keep(skb, ifindex, 1, macs);
}

/* from_stack sees what the node's stack sends or forwards to a container. It is attached only while there is a policy. */
SEC("tc")
int from_stack(struct __sk_buff *skb)
{
	__u32 ifindex = skb->ifindex, protocol = skb->protocol;
	struct mesh_addr none = {};
	struct iface *to;

	if (!(required_stages() & MESH_REQUIRED(MESH_POLICY_IN)) || protocol == bpf_htons(ETH_P_ARP))
		return TCX_NEXT;
	if (protocol != bpf_htons(ETH_P_IP) && protocol != bpf_htons(ETH_P_IPV6))
		return drop(DROP_NOT_IP);
	if (protocol == bpf_htons(ETH_P_IPV6) && skb->ingress_ifindex == ifindex && nd_type(skb))
		return TCX_NEXT; /* of answer_nd */
	to = bpf_map_lookup_elem(&mesh_ifaces, &ifindex);
	if (!to)
		return drop(DROP_UNKNOWN_INTERFACE);
	mark(skb, to->vni, &none);
	return to_policy(skb, ifindex, NULL);
}

SEC("tc")
int hand_over(struct __sk_buff *skb)
{
	struct delivery *d = delivery();

	if (!d)
		return TC_ACT_SHOT;
	return d->from_stack ? TCX_NEXT : send_and_keep(skb, d->ifindex, 1, d->macs);
}

/* send_back sends a refusal as if the container had sent it. So it takes the way of any response, and is translated like one. */
SEC("tc")
int send_back(struct __sk_buff *skb)
{
	struct delivery *d = delivery();
	struct iface *of = d ? bpf_map_lookup_elem(&mesh_ifaces, &d->ifindex) : NULL;

	if (!of || bpf_skb_store_bytes(skb, 0, of->mac, ETH_ALEN, 0) || bpf_skb_store_bytes(skb, ETH_ALEN, of->mac, ETH_ALEN, 0))
		return drop(DROP_UNKNOWN_INTERFACE);
	skb->mark = REFUSAL_MARK;
	return bpf_redirect(d->ifindex, BPF_F_INGRESS);
}

#endif
