/* SPDX-License-Identifier: GPL-2.0 */
/*
 * The pipeline: the interface between the overlay's programs and those of the load balancer, the resolver and network policy.
 *
 * One overlay program, the guard, is attached to each device. It parses a packet and checks its source. The packet then passes
 * stages, which tail-call each other through the program array `mesh_stages`:
 *
 *   container -> guard -> [queries] -> [policy out] -> [balance] -> forward -> another node, or this node's stack
 *   peer, outside, lo -> guard ----------------------> [balance] -> forward -> ...
 *   forward, or this node's stack -> [policy in] -> hand over -> container
 *
 * Queries and balance are skipped if their slots are empty. The policy stages run if `mesh_required` names them, and then
 * an empty slot drops the packet. stage/next.h has the order, and the other headers there have what stages share.
 *
 * Stages pass each other values in skb->cb, which survives tail calls. The guard sets all five words, so that no values of a
 * driver remain. An upgrade replaces the stages one by one, so numbers and meanings in this file never change.
 *
 * All programs are SEC("tc"): a program array accepts only programs of one type and
 * one expected attach type, and this one can also be loaded on kernels without tcx.
 */
#ifndef MESH_HOOK_H
#define MESH_HOOK_H

/* From linux/pkt_cls.h, linux/bpf.h and linux/if_packet.h. */
#define TC_ACT_OK 0
#define TC_ACT_SHOT 2
#define TCX_NEXT (-1) /* clsact: TC_ACT_UNSPEC, the same meaning */
#define PACKET_HOST 0
#define PACKET_OTHERHOST 3

/* Slots of mesh_stages. Keep in step with ../stages.go. */
enum mesh_stage {
	MESH_BALANCE_CONTAINER = 0, /* a packet a local container sent */
	MESH_BALANCE_TUNNEL    = 1, /* a packet a peer sent; cb[1..4] = that peer */
	MESH_BALANCE_UNDERLAY  = 2, /* a packet that came in on the node's own device */
	MESH_BALANCE_LOCAL     = 3, /* a packet of the node itself, on lo */
	MESH_FORWARD_CONTAINER = 4,
	MESH_FORWARD_TUNNEL    = 5,
	MESH_FORWARD_UNDERLAY  = 6,
	MESH_FORWARD_LOCAL     = 7,
	MESH_QUERIES           = 8,  /* a container's DNS query; the program is in mesh_queries, which is emptied when meshd ends */
	MESH_POLICY_OUT        = 9,  /* a packet as a local container sent it */
	MESH_POLICY_IN         = 10, /* a packet as a local container will receive it */
	MESH_HAND_OVER         = 11, /* ... which has passed */
	MESH_SEND_BACK         = 12, /* ... which was replaced by a refusal */
	MESH_RESUME            = 13, /* after policy out, if cb[1] names it: a packet whose way is known, see known.h */
	MESH_STAGES            = 64,
};

/* A stage's bit in mesh_required. From a container's guard to the balancer, cb[1] has that word. */
#define MESH_REQUIRED(stage) (1U << (stage))

/*
 * cb[0] = VNI << 8 | verdict. The guard sets the packet's VNI
 * (container: that of its interface; tunnel: that of the tunnel;
 * underlay, local: 0) and MESH_NEXT. The balancer may replace both.
 */
enum mesh_verdict {
	MESH_NEXT    = 0, /* forward by destination address; underlay, local: not for the overlay, let it pass */
	MESH_DELIVER = 1, /* the destination address is an endpoint on the VNI in cb[0]: forward there */
	MESH_TO_NODE = 2, /* tunnel on the VNI in cb[0] to the node whose address is cb[1..4] */
	MESH_RETURN  = 3, /* container: an answer with the source address of the node cb[1..4]: send it directly to the client if
	                   * both nodes exchange direct frames and the route to the client is that link; else as MESH_TO_NODE */
	MESH_ANSWER  = 4, /* container, set by the guard: the packet may pass only if it answers a connection of the balancer. The
	                   * balancer gives such answers another verdict and starts no connection; the forwarding program rejects the rest.
	                   * tunnel, set by the balancer: a packet on the mesh network for a port that is not published; the forwarding
	                   * program rejects it */
	MESH_PLAIN   = 5, /* like MESH_NEXT, and so are the next packets of this TCP connection in this direction: see known.h */
};

/*
 * With MESH_DELIVER, a packet of the node itself may carry a note to the
 * node that it is tunnelled to: cb[1], which becomes the last four bytes of
 * the frame's source MAC. This note says that answers may return directly,
 * from the port in its lower half (network byte order: the last two bytes).
 */
#define MESH_NOTE_RETURN bpf_htonl(0xd5000000)
#define MESH_NOTE_MASK bpf_htonl(0xffff0000)
#define MESH_NOTE_AT 8 /* offset in the frame */

/* With MESH_BALANCE_UNDERLAY, cb[2] has this value if the device is no Ethernet device. The balancer adds the header where it needs one. */
#define MESH_LAYER3 1

/* From a container's guard to the balancer, cb[2] has this value if the container receives packets for others: see ranges.h. */
#define MESH_ROUTER 0x40

#define MESH_CB(vni, verdict) (((__u32)(vni) << 8) | (verdict))
#define MESH_CB_VNI(cb0) ((cb0) >> 8)
#define MESH_CB_VERDICT(cb0) ((cb0) & 0xff)

/*
 * The overlay's switches, one word in the array mesh_switches, which is pinned next to the program
 * array. The balancer reads this one: the host has IPsec policies, so answers to clients of published
 * ports must take the kernel's output path. Packets with this mark that arrive on lo do (overlay/nft).
 */
#define SWITCH_OUTPUT 4
#define MESH_OUTPUT_MARK 0x6d6f7574

/* Addresses are 16 bytes everywhere; IPv4 as ::ffff:a.b.c.d, network byte order. */
struct mesh_addr {
	__u32 w[4];
};

#define MESH_V4_PREFIX bpf_htonl(0xffff)

#endif
