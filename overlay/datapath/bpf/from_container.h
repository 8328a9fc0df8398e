/* SPDX-License-Identifier: GPL-2.0 */
/* Packets from containers. */
#ifndef MESH_FROM_CONTAINER_H
#define MESH_FROM_CONTAINER_H

#include "arp.h"
#include "internal.h"
#include "multicast.h"
#include "nd.h"
#include "ranges.h"
#include "send.h"

/* set_source_mac sets this node's MAC as the frame's source: the task's node does not know containers that call a published port. */
static __always_inline void set_source_mac(struct __sk_buff *skb)
{
	__u32 zero = 0;
	struct self *self = bpf_map_lookup_elem(&mesh_self, &zero);

	if (self)
		bpf_skb_store_bytes(skb, offsetof(struct ethhdr, h_source), self->mac, sizeof(self->mac), 0);
}

/* to_host passes the packet to the node's stack, whatever MAC address it was sent to. Containers differ, see link.Silence. */
static __always_inline int to_host(struct __sk_buff *skb)
{
	bpf_skb_change_type(skb, PACKET_HOST);
	return TC_ACT_OK;
}

/* answer_to_node sends an answer to a client of a published port to the node where the client's connection entered. */
static __always_inline int answer_to_node(struct __sk_buff *skb, const struct iface *in, const struct packet *p)
{
	struct mesh_addr node = {{skb->cb[1], skb->cb[2], skb->cb[3], skb->cb[4]}};

	/* That node recognises direct frames by the container's address, which an answer with direct server return does not have. */
	if (in->flags & IFACE_MESH && same_addr(&p->src, p->v6 ? &in->addr6 : &in->addr4)) {
		int sent = send_entered(skb, MESH_CB_VNI(skb->cb[0]), &node);

		if (sent >= 0)
			return sent;
	}
	return to_node(skb);
}

/*
 * The mesh network leads to the node, the world and the balancer, but not
 * to other containers on it. Those are reached over a common network. The
 * node has no route into other networks, so their addresses mean the world.
 */
static __always_inline int forward_from(struct __sk_buff *skb, const struct iface *in, const struct packet *p)
{
	__u32 vni = MESH_CB_VNI(skb->cb[0]), verdict = MESH_CB_VERDICT(skb->cb[0]);

	if (verdict == MESH_ANSWER)
		return no_way_out(skb, p);
	if (verdict == MESH_TO_NODE)
		return answer_to_node(skb, in, p);
	if (verdict == MESH_RETURN)
		return return_directly(skb, p);

	struct endpoint *to = endpoint(vni, &p->dst);

	if (verdict == MESH_DELIVER) {
		if (!to)
			return drop(DROP_NO_ENDPOINT);
		if (in->flags & IFACE_MESH) {
			int sent = enter_directly(skb, vni, to);

			if (sent >= 0)
				return sent;
			set_source_mac(skb);
		}
		return to_endpoint(skb, vni, to);
	}
	if (!(in->flags & IFACE_MESH)) {
		to = to ?: router(vni, &p->dst, &p->src);
		if (!to)
			return drop(DROP_NO_ENDPOINT);
		if (needs_tunnel(in, to, p))
			return tunnel(skb, vni, &to->node);
		return to_endpoint(skb, vni, to);
	}
	if (to && to->flags & ENDPOINT_HOST)
		return to_host(skb);
	if (to || in_network(vni, &p->dst))
		return drop(DROP_ISOLATED);

	struct config *c = config();

	if (!c || is_tunnelled(skb, p->v6, c->vxlan_port))
		return drop(DROP_UNKNOWN_PEER);
	if (in->flags & IFACE_EXIT)
		skb->mark = EXIT_MARK;
	return to_host(skb);
}

SEC("tc")
int forward_container(struct __sk_buff *skb)
{
	__u32 ifindex = skb->ifindex;
	struct iface *in = bpf_map_lookup_elem(&mesh_ifaces, &ifindex);
	struct packet p;

	if (!in)
		return drop(DROP_UNKNOWN_INTERFACE);
	if (parse(skb, &p))
		return drop(DROP_NOT_IP);
	return forward_from(skb, in, &p);
}

/* resume looks for the decision again, since the guard may have been of another process. */
SEC("tc")
int resume(struct __sk_buff *skb)
{
	int sent = send_cached(skb, known(skb));

	return sent >= 0 ? sent : next_stage(skb, MESH_RESUME);
}

/* from_known handles a container's packet that has a decision. For others it returns a negative number. */
static __always_inline int from_known(struct __sk_buff *skb)
{
	struct mesh_addr stages = {{MESH_REQUIRED(MESH_RESUME)}};
	struct decision *d = known(skb);

	if (!d || !d->closing)
		return send_cached(skb, d);
	skb = again(skb);
	if (skb->mark != REFUSAL_MARK) {
		mark(skb, d->vni, &stages);
		bpf_tail_call_static(skb, &mesh_stages, MESH_POLICY_OUT);
	}
	return -1;
}

SEC("tc")
int from_container(struct __sk_buff *skb)
{
	struct mesh_addr none = {};
	struct iface *in;
	struct packet p;
	__u32 ifindex, required;
	int sent;

	if (skb->mark == SCRUBBED_MARK)
		return scrubbed(skb);
	sent = skb->vlan_present ? -1 : from_known(skb);
	if (sent >= 0)
		return sent;
	skb = again(skb);
	ifindex = skb->ifindex;
	in = bpf_map_lookup_elem(&mesh_ifaces, &ifindex);
	if (!in)
		return drop(DROP_UNKNOWN_INTERFACE);
	if (skb->vlan_present)
		return drop(DROP_NOT_IP); /* a tag would go on to the node's own link, with direct routing */
	if (skb->protocol == bpf_htons(ETH_P_ARP))
		return answer_arp(skb, in);
	if (parse(skb, &p))
		return drop(DROP_NOT_IP);
	if (!same_mac(p.source_mac, in->mac))
		return drop(DROP_FORGED_MAC);
	if (p.v6) {
		struct config *c = config();
		__u8 nd = nd_type(skb);

		if (nd)
			return c ? answer_nd(skb, in, c->router_mac, nd) : drop(DROP_ARP);
		if (link_local(&p.dst))
			return drop(DROP_NO_ENDPOINT);
	}
	if (to_group(in, &p))
		return in->flags & IFACE_RELAYED ? TC_ACT_SHOT : drop(DROP_MULTICAST);
	if (!same_addr(&p.src, p.v6 ? &in->addr6 : &in->addr4) && !may_use(ifindex, in, &p))
		return drop(DROP_FORGED_ADDRESS);
	mark(skb, in->vni, &none);
	skb->cb[2] = in->flags & IFACE_ROUTER;
	if (in->flags & IFACE_INTERNAL && !is_query(skb, in->vni, &p))
		skb->cb[0] = MESH_CB(in->vni, MESH_ANSWER);
	required = required_stages();
	skb = again(skb);
	if (skb->mark == REFUSAL_MARK) {
		skb->mark = 0;
		required &= ~MESH_REQUIRED(MESH_POLICY_OUT);
	}
	skb->cb[1] = required;
	if (in->flags & IFACE_MESH && may_be_query(skb))
		bpf_tail_call(skb, &mesh_queries, 0);
	next_stage(skb, MESH_QUERIES);
	return drop(DROP_NO_STAGE);
}

#endif
