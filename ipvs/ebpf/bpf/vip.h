/* SPDX-License-Identifier: GPL-2.0 */
/* VIPs, on the client's node. */
#ifndef MESH_IPVS_VIP_H
#define MESH_IPVS_VIP_H

#include "answer.h"
#include "hold.h"
#include "learn.h"
#include "refuse.h"

/* to_vip sends the first packet of a connection to a backend of s->service. s->key is its FORWARD key. */
static __always_inline int to_vip(struct __sk_buff *skb, struct scratch *s)
{
	__builtin_memset(&s->flow, 0, sizeof(s->flow));
	if (s->p.later)
		return drop(DROP_FRAGMENT);
	s->flow.flags = s->retried;
	if (choose()) {
		if (hold(skb, FLOW_FROM_CONTAINER))
			return TC_ACT_SHOT;
		refused(s->flow.service, DROP_NO_BACKEND);
		if (s->p.proto == IPPROTO_TCP)
			return reset(skb, &s->p, DROP_NO_BACKEND);
		return unreachable(skb, &s->p);
	}
	/* The entry of this connection was evicted, and another backend cannot continue it. */
	if (s->p.proto == IPPROTO_TCP && !opens(&s->p)) {
		refused(s->flow.service, DROP_BACKEND_GONE);
		return reset(skb, &s->p, DROP_BACKEND_GONE);
	}
	s->flow.src = s->p.src;
	s->flow.sport = s->p.sport;
	/* If a client is its own backend, the source becomes the VIP. Otherwise the answer would not leave the container. */
	if (same_addr(&s->p.src, &s->flow.dst))
		s->flow.src = s->p.dst;
	keep();
	count_begin(s);
	if (rewrite(skb, &s->p, &s->flow))
		return drop(DROP_REWRITE);
	return forward(skb, MESH_BALANCE_CONTAINER);
}

/* untranslated creates entries for a connection that is not translated, and forwards the packet. */
static __always_inline int untranslated(struct __sk_buff *skb, struct scratch *s)
{
	s->flow.src = s->p.src;
	s->flow.sport = s->p.sport;
	s->flow.dst = s->p.dst;
	s->flow.dport = s->p.dport;
	keep();
	if (rewrite(skb, &s->p, &s->flow))
		return drop(DROP_REWRITE);
	return forward(skb, MESH_BALANCE_CONTAINER);
}

/*
 * direct forwards packets that are not for a VIP. Their answers may match the entry of a connection through a
 * VIP. If that one is closed, its entry is deleted, and otherwise this connection gets another source port.
 * A connection that was translated at its socket gets entries for statistics, and to be reset when
 * its backend is removed. It works without them.
 */
static __always_inline int direct(struct __sk_buff *skb, struct scratch *s, __u32 vni)
{
	struct flow *f;

	if (s->p.later || (s->p.proto == IPPROTO_TCP && !opens(&s->p))) {
		not_led(skb, s, vni);
		return forward(skb, MESH_BALANCE_CONTAINER);
	}
	__builtin_memset(&s->flow, 0, sizeof(s->flow));
	if (socket_translated(skb, s, vni)) {
		s->flow.dst = s->p.dst;
		count_begin(s);
		return untranslated(skb, s);
	}
	answer_to(&s->other, &s->p, vni, REVERSE);
	f = bpf_map_lookup_elem(&flows, &s->other);
	if (!f)
		return forward(skb, MESH_BALANCE_CONTAINER);
	if (ports_free(f, s->p.proto)) {
		bpf_map_delete_elem(&flows, &s->other);
		return forward(skb, MESH_BALANCE_CONTAINER);
	}
	return untranslated(skb, s);
}

/* other_protocol answers echo requests to VIPs, and drops other protocols. */
static __always_inline int other_protocol(struct __sk_buff *skb, const struct packet *p, __u32 vni)
{
	struct service_key service = { .vni = vni, .addr = p->dst };

	if (!bpf_map_lookup_elem(&services, &service))
		return forward(skb, MESH_BALANCE_CONTAINER);
	if (is_icmp(p) && (p->later || is_echo_request(p)))
		return echo_reply(skb, p);
	return drop(DROP_PROTOCOL);
}

/* unknown_fragment drops a fragment to a VIP whose connection is unknown. Others do not need to be translated. */
static __always_inline int unknown_fragment(struct __sk_buff *skb, const struct packet *p, __u32 vni)
{
	struct service_key service = { .vni = vni, .addr = p->dst };

	if (bpf_map_lookup_elem(&services, &service))
		return drop(DROP_FRAGMENT);
	return forward(skb, MESH_BALANCE_CONTAINER);
}

static __always_inline int request(struct __sk_buff *skb, struct scratch *s, __u32 vni)
{
	struct flow *f;

	s->retried = retried(skb);
	key_of(&s->key, &s->p, vni, FORWARD);
	f = bpf_map_lookup_elem(&flows, &s->key);
	if (f) {
		enum fitness fit = fitness(s, f);

		if (fit == GONE) {
			refused(f->service, DROP_BACKEND_GONE);
			return reset(skb, &s->p, DROP_BACKEND_GONE);
		}
		if (fit == FIT) {
			asked_on(s, f);
			touch(s, f, REVERSE, CLIENT);
			if (rewrite(skb, &s->p, f))
				return drop(DROP_REWRITE);
			return forward(skb, MESH_BALANCE_CONTAINER);
		}
		forget(s, f);
		bpf_map_delete_elem(&flows, &s->key);
	}
	__builtin_memset(&s->service, 0, sizeof(s->service));
	s->service.vni = vni;
	s->service.addr = s->p.dst;
	if (bpf_map_lookup_elem(&services, &s->service))
		return to_vip(skb, s);
	return direct(skb, s, vni);
}

#endif
