/* SPDX-License-Identifier: GPL-2.0 */
/*
 * The mapping of network namespaces to containers. A packet that leaves a container has a reference to its
 * socket, and the overlay has checked its source address. So it shows which container a namespace belongs to,
 * without a process ID or the engine, also for containers that were started by hand.
 */
#ifndef MESH_IPVS_LEARN_H
#define MESH_IPVS_LEARN_H

#include "flow.h"

#define DNS_PORT bpf_htons(53)

/*
 * learn uses the first packets of TCP connections, and DNS queries. A client usually resolves a name before it
 * connects, so its namespace is known in time.
 */
static __always_inline void learn(struct __sk_buff *skb, const struct packet *p, __u32 vni, const struct node *n)
{
	struct client_key name = { .vni = vni, .addr = p->src };
	__u64 socket, *netns;

	if (!(n->flags & NODE_SOCKETS) || p->later || !(opens(p) || (p->proto == IPPROTO_UDP && p->dport == DNS_PORT)))
		return;
	socket = bpf_get_socket_cookie(skb);
	if (!socket)
		return;
	netns = bpf_map_lookup_elem(&strangers, &socket);
	if (!netns)
		return;
	bpf_map_update_elem(&known, netns, &name, BPF_ANY);
	bpf_map_delete_elem(&strangers, &socket);
}

/* asked_by_sender returns what the socket of a packet has asked for, or NULL if it was not translated. */
static __always_inline struct socket_peer *asked_by_sender(struct __sk_buff *skb, const struct packet *p)
{
	struct socket_key k = { .addr = p->dst, .port = p->dport, .proto = p->proto, .direction = REVERSE };
	struct bpf_sock *sk = skb->sk;
	struct dialled *d;

	sk = sk ? bpf_sk_fullsock(sk) : NULL;
	d = sk ? bpf_sk_storage_get(&dialled, sk, NULL, 0) : NULL;
	if (d)
		return same_addr(&d->backend, &p->dst) && d->port == p->dport ? &d->asked : NULL;
	k.socket = bpf_get_socket_cookie(skb);
	return bpf_map_lookup_elem(&sockets, &k);
}

/* socket_translated reports whether the packet starts a connection that was translated at its socket. If so, it sets the backend in s->flow. */
__noinline int socket_translated(struct __sk_buff *skb, __u32 vni)
{
	struct scratch *s = get_scratch();
	struct socket_peer *asked;

	if (!s)
		return 0;
	asked = asked_by_sender(skb, &s->p);
	if (!asked || asked->vni != vni)
		return 0;
	s->flow.service = asked->service;
	s->flow.backend_port = asked->backend_port;
	return 1;
}

#endif
