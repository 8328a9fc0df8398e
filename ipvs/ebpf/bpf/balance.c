// SPDX-License-Identifier: GPL-2.0
/*
 * Load balancing of packets: VIPs on overlay networks, and published ports on the node's addresses.
 * The overlay's programs call these by tail calls through mesh_stages, and these call the
 * overlay's forwarding programs; see hook.h.
 *
 * Only destinations are rewritten, so a task sees the client's address. Answers are rewritten on
 * the client's node for VIPs, and on the node where the connection entered for published ports.
 * The backend's node remembers the entry node. With direct server return, the backend's node
 * rewrites the answers itself.
 */
#include <linux/bpf.h>
#include <linux/if_ether.h>
#include <linux/in.h>
#include <linux/in6.h>
#include <linux/ip.h>
#include <linux/ipv6.h>
#include <linux/tcp.h>
#include <linux/udp.h>
#include <stddef.h>
#include <bpf/bpf_helpers.h>
#include <bpf/bpf_endian.h>

#include "answer.h"
#include "migrate.h"
#include "fragment.h"
#include "peer.h"
#include "published.h"
#include "refuse.h"
#include "vip.h"

#define PACKET_OTHERHOST 3 /* linux/if_packet.h */

SEC("tc")
int balance_underlay(struct __sk_buff *skb)
{
	/* A switch floods frames for the holder of a floating address, for which this node is ready too. */
	if (skb->pkt_type == PACKET_OTHERHOST)
		return TCX_NEXT;
	if (skb->cb[2] == MESH_LAYER3 && !framed(skb))
		return TCX_NEXT;
	return from_node(skb, 0, MESH_BALANCE_UNDERLAY);
}

SEC("tc")
int balance_local(struct __sk_buff *skb)
{
	if (skb->mark == LEAVING_MARK)
		return leave(skb);
	if (skb->mark == RESET_MARK)
		return give_up(skb);
	if (skb->mark == RETRY_MARK && container_of_syn(skb)) /* it passes the guard and policy again */
		return bpf_redirect(skb->priority, BPF_F_INGRESS);
	return from_node(skb, FLOW_FROM_LO, MESH_BALANCE_LOCAL);
}

/*
 * not_published forwards a packet of another node that belongs to no published port. On the mesh network, the overlay's
 * forwarding program then rejects it. That includes packets that hide their ports, such as TCP headers in two fragments.
 */
static __always_inline int not_published(struct __sk_buff *skb, const struct node *n, __u32 vni)
{
	if (vni == n->mesh_vni)
		skb->cb[0] = MESH_CB(vni, MESH_ANSWER);
	return forward(skb, MESH_BALANCE_TUNNEL);
}

SEC("tc")
int balance_tunnel(struct __sk_buff *skb)
{
	__u32 vni = MESH_CB_VNI(skb->cb[0]);
	struct scratch *s = get_scratch();
	struct node *n = this_node();
	int verdict;

	if (!s || !n)
		return forward(skb, MESH_BALANCE_TUNNEL);
	if (parse(skb, &s->p, vni))
		return not_published(skb, n, vni);
	leave_to_former(skb, s, n, vni, MESH_BALANCE_TUNNEL);
	if (is_error(&s->p) && quotes(skb, vni) && error_back(skb, s, MESH_BALANCE_TUNNEL, &verdict))
		return verdict;
	if (is_icmp(&s->p))
		return forward(skb, MESH_BALANCE_TUNNEL);
	if (!has_ports(&s->p))
		return not_published(skb, n, vni);
	if (s->p.unknown)
		return forward(skb, MESH_BALANCE_TUNNEL);
	if (vni == n->mesh_vni)
		remember(s, vni, &s->p.src, 1);
	else
		remember_of_node(skb, s, vni);
	if (answered(skb, s, vni, MESH_BALANCE_TUNNEL, &verdict))
		return verdict;
	if (vni == n->mesh_vni && passed_on(skb, s, vni, MESH_BALANCE_TUNNEL, &verdict))
		return verdict;
	if (vni == n->mesh_vni) {
		enum entry entry = note_entry(skb, s, vni);

		if (entry == ENTRY_DROPPED)
			return TC_ACT_SHOT;
		if (entry == ENTRY_CLOSED)
			return not_published(skb, n, vni);
	}
	not_led(skb, s, vni);
	return forward(skb, MESH_BALANCE_TUNNEL);
}

SEC("tc")
int balance_container(struct __sk_buff *skb)
{
	__u32 vni = MESH_CB_VNI(skb->cb[0]);
	struct scratch *s = get_scratch();
	struct node *n = this_node();
	int verdict;

	if (!s || !n || parse(skb, &s->p, vni))
		return forward(skb, MESH_BALANCE_CONTAINER);
	leave_to_former(skb, s, n, vni, MESH_BALANCE_CONTAINER);
	/* Only a router has errors about the packets of others. They are about responses, so they count against no backend. */
	if (is_error(&s->p) && quotes(skb, vni)) {
		int own = same_addr(&s->key.src, &s->p.src);

		if (own && error_back(skb, s, MESH_BALANCE_CONTAINER, &verdict))
			return verdict;
		if ((own || skb->cb[2] == MESH_ROUTER) && error_on(skb, s, MESH_BALANCE_CONTAINER, &verdict))
			return verdict;
	}
	if (!has_ports(&s->p))
		return other_protocol(skb, &s->p, vni);
	if (s->p.unknown)
		return unknown_fragment(skb, &s->p, vni);
	remember(s, vni, &s->p.src, 0);
	learn(skb, &s->p, vni, n);
	if (answered(skb, s, vni, MESH_BALANCE_CONTAINER, &verdict))
		return verdict;
	if (MESH_CB_VERDICT(skb->cb[0]) == MESH_ANSWER)
		return forward(skb, MESH_BALANCE_CONTAINER);
	if (vni == n->mesh_vni && is_published(s->p.dport, s->p.proto) && is_node_addr(&s->p.dst, FLOW_FROM_CONTAINER))
		return ingress(skb, s, vni, note_device(skb, s, FLOW_FROM_CONTAINER), MESH_BALANCE_CONTAINER);
	return request(skb, s, vni);
}

char _license[] SEC("license") = "GPL";
