// SPDX-License-Identifier: GPL-2.0
/* The two stages of network policy. They see packets as a container sends and receives them; see hook.h of the data path. */
#include <linux/bpf.h>
#include <linux/if_ether.h>
#include <linux/in.h>
#include <linux/in6.h>
#include <linux/ip.h>
#include <linux/ipv6.h>
#include <linux/tcp.h>
#include <stddef.h>
#include <bpf/bpf_helpers.h>
#include <bpf/bpf_endian.h>

#include "../../../datapath/bpf/stage/fragment.h"
#include "../../../datapath/bpf/stage/quoted.h"
#include "../../../datapath/bpf/stage/refuse.h"
#include "events.h"
#include "pairs.h"

#define DNS_PORT bpf_htons(53)

enum action {
	PASS,
	DROP,
	REFUSE,
	AGAIN, /* the state has changed during the decision */
};

static __always_inline int is_echo_reply(const struct packet *p)
{
	return is_icmp(p) && p->icmp_type == (p->v6 ? ICMP6_ECHO_REPLY : ICMP_ECHO_REPLY);
}

/* may_open reports whether the packet can be the first one of a connection. */
static __always_inline int may_open(const struct packet *p)
{
	if (p->later)
		return 0;
	if (p->proto == IPPROTO_TCP)
		return opens(p);
	return !is_icmp(p) || is_echo_request(p);
}

/* disguised reports whether the packet would be taken for one of the other IP version, or has too many headers to find its protocol. */
static __always_inline int disguised(const struct packet *p)
{
	if (!p->v6)
		return p->proto == IPPROTO_ICMPV6;
	return is_v4(&p->src) || is_v4(&p->dst) || p->proto == IPPROTO_ICMP || p->proto == IPPROTO_HOPOPTS ||
	       p->proto == IPPROTO_ROUTING || p->proto == IPPROTO_DSTOPTS || p->proto == IPPROTO_FRAGMENT;
}

/* truncated reports whether a first fragment ends before its transport header (RFC 7112). parse has then read the frame's padding. */
static __always_inline int truncated(const struct packet *p)
{
	return p->first && p->l4 + (p->proto == IPPROTO_TCP ? sizeof(struct tcp_start) : sizeof(struct echo)) > L3 + p->length;
}

/* is_lookup reports whether a connection is with the node's resolver. Those get no entries, since each query has a port of its own. */
static __always_inline int is_lookup(const struct pair *pair, const struct flow_key *k)
{
	return pair->flags & PAIR_GATEWAY && k->dport == DNS_PORT && (k->proto == IPPROTO_UDP || k->proto == IPPROTO_TCP);
}

/* may_be_lookup excludes what the resolver cannot have sent. A visitor of a published port can forge its address. */
static __always_inline int may_be_lookup(const struct __sk_buff *skb, const struct scratch *s)
{
	return !s->inbound || (!skb->ingress_ifindex && !opens(&s->p));
}

/* admit decides about the first packet of a connection. */
static __always_inline enum action admit(struct scratch *s, struct pair *pair)
{
	__u32 origin = origin_of(s, pair);
	struct flow *old;
	int err;

	if (!allows(pair, &s->key, s->inbound)) {
		if (pair->state != state)
			return AGAIN;
		if (pair->flags & PAIR_UNKNOWN)
			return DROP;
		record(origin, 1);
		return REFUSE;
	}
	old = flow_of(&s->key);
	if (old && from_client(s, old) && !(old->flags & FLOW_ENDED) && !is_closing(&old->tracking))
		return PASS; /* a repeated or forged SYN changes nothing */
	err = track(origin);
	if (err)
		return err == -E2BIG ? REFUSE : DROP;
	/* After a change, meshd looks for connections to end. It may have missed this one. */
	if (pair->state != state) {
		evict(&s->key);
		return AGAIN;
	}
	if (pair->flags & PAIR_AUDIT)
		record(origin, 0);
	return PASS;
}

/*
 * stray decides about a packet that neither has a connection nor opens one. It never makes an entry: the packet does not tell who has
 * opened the connection, and the server could keep a forbidden one alive.
 */
static __always_inline enum action stray(const struct scratch *s, struct pair *pair)
{
	int forth = allows(pair, &s->key, s->inbound), back;

	if (forth && (s->p.proto != IPPROTO_TCP || s->p.tcp_flags & TCP_RST))
		return PASS;
	back = allows(pair, &s->key, !s->inbound);
	if (pair->flags & PAIR_OPEN ? forth || back : forth && back)
		return PASS;
	return pair->flags & PAIR_UNKNOWN ? DROP : REFUSE;
}

/* judge applies the rules to the packet at hand. */
__noinline int judge(struct __sk_buff *skb, struct pair *pair)
{
	struct scratch *s = get_scratch();
	enum action action;

	if (!s || !pair)
		return DROP;
	refresh(pair, &s->key);
	if (pair->flags & PAIR_NO_OWNER)
		action = DROP;
	else if (pair->flags & PAIR_PLAIN || (is_lookup(pair, &s->key) && may_be_lookup(skb, s)))
		action = PASS;
	else if (may_open(&s->p))
		return admit(s, pair);
	else
		action = stray(s, pair);
	return pair->state == state ? action : AGAIN;
}

/* is_related reports whether the ICMP error at hand is about a connection of the container, and for the sender of the quoted packet. */
__noinline int is_related(struct __sk_buff *skb, struct pair *pair)
{
	struct scratch *s = get_scratch();
	struct flow_key q, k;
	struct flow *f;

	if (!s || !pair || !quoted(skb, &s->p, &q, s->key.vni) || !same_addr(&q.dst, &s->p.dst))
		return 0;
	k = q;
	if (s->inbound) {
		k.src = q.dst;
		k.dst = q.src;
		k.sport = q.dport;
		k.dport = q.sport;
	}
	refresh(pair, &s->key);
	if (same_addr(&q.src, &s->p.src)) {
		if (is_lookup(pair, &k))
			return 1;
	} else if (is_external(pair) ? !s->inbound : !routes(pair, &s->p.src, &q.src)) {
		return 0; /* there are routers only on the way to the outside, and to ranges */
	}
	f = flow_of(&k);
	return f && !(f->flags & FLOW_ENDED);
}

/* continues reports whether the packet belongs to the connection that has its key. */
static __always_inline int continues(const struct scratch *s, const struct flow *f)
{
	if (s->p.later)
		return !s->p.unknown;
	if (!is_icmp(&s->p))
		return 1;
	return from_client(s, f) ? is_echo_request(&s->p) : is_echo_reply(&s->p);
}

/* check decides about the packet at hand. A SYN always gets a new decision. */
__noinline int check(struct __sk_buff *skb, struct pair *pair)
{
	struct scratch *s = get_scratch();
	enum action action;
	struct flow *f;

	if (!s || !pair || disguised(&s->p) || truncated(&s->p))
		return DROP;
	f = opens(&s->p) ? NULL : flow_of(&s->key);
	if (f && continues(s, f)) {
		if (f->flags & FLOW_ENDED)
			return s->p.tcp_flags & TCP_RST && !has_payload(&s->p) ? PASS : REFUSE;
		return touch(s, f) ? DROP : PASS;
	}
	if (is_error(&s->p) && is_related(skb, pair))
		return PASS;
	action = judge(skb, pair);
	return action == AGAIN ? judge(skb, pair) : action;
}

/* remember lets the other fragments of the packet at hand find its connection. */
__noinline int remember(void)
{
	struct scratch *s = get_scratch();
	int outside;

	if (!s)
		return 0;
	outside = s->inbound && s->key.vni == INGRESS(state);
	remember_ports(&s->p, s->key.vni, fragment_usage(s->key.vni, &s->p.src, outside && s->p.v6), outside);
	return 0;
}

__noinline int make_refusal(struct __sk_buff *skb)
{
	struct scratch *s = get_scratch();

	return s ? into_refusal(skb, &s->p) : -1;
}

/* is_plain4 quickly finds most IPv4 packets that no rule concerns. */
static __always_inline int is_plain4(struct __sk_buff *skb, __u32 vni, const int inbound)
{
	struct iphdr *ip = (void *)(long)skb->data + L3;
	struct flow_key k = { .vni = vni };

	if ((void *)(ip + 1) > (void *)(long)skb->data_end || skb->protocol != bpf_htons(ETH_P_IP))
		return 0;
	k.src = v4_mapped(inbound ? ip->daddr : ip->saddr);
	k.dst = v4_mapped(inbound ? ip->saddr : ip->daddr);
	return is_plain(place_of(&k), &k);
}

static __always_inline int filter(struct __sk_buff *skb, const enum mesh_stage stage)
{
	__u32 vni = MESH_CB_VNI(skb->cb[0]);
	struct scratch *s = get_scratch();
	enum action action;
	struct pair *pair;

	if (is_plain4(skb, vni, stage == MESH_POLICY_IN))
		return next_stage(skb, stage);
	if (!s || parse(skb, &s->p, vni))
		return TC_ACT_SHOT;
	s->inbound = stage == MESH_POLICY_IN;
	if (stage == MESH_POLICY_IN)
		answer_to(&s->key, &s->p, vni, FORWARD);
	else
		key_of(&s->key, &s->p, vni, FORWARD);
	pair = place_of(&s->key);
	if (!pair)
		return TC_ACT_SHOT;
	if (is_plain(pair, &s->key))
		return next_stage(skb, stage);
	action = check(skb, pair);
	if (action != PASS)
		return action == REFUSE && !migrating && !make_refusal(skb) ? send_refusal(skb, stage) : TC_ACT_SHOT;
	if (s->p.first)
		remember();
	return next_stage(skb, stage);
}

SEC("tc")
int policy_out(struct __sk_buff *skb)
{
	return filter(skb, MESH_POLICY_OUT);
}

SEC("tc")
int policy_in(struct __sk_buff *skb)
{
	return filter(skb, MESH_POLICY_IN);
}

char _license[] SEC("license") = "GPL";
