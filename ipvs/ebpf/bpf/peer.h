/* SPDX-License-Identifier: GPL-2.0 */
/* Published ports, on the backend's node, which remembers the entry node for answers. */
#ifndef MESH_IPVS_PEER_H
#define MESH_IPVS_PEER_H

#include "connection.h"

/* note_port reads the published port from the source MAC, where the entry node puts it if it allows direct server return. */
static __always_inline void note_port(struct __sk_buff *skb, struct scratch *s)
{
	__u32 note;

	if (bpf_skb_load_bytes(skb, MESH_NOTE_AT, &note, sizeof(note)) || (note & MESH_NOTE_MASK) != MESH_NOTE_RETURN)
		return;
	s->back.flags |= FLOW_RETURN;
	s->back.backend_port = bpf_htons(bpf_ntohl(note) & 0xffff);
}

/* entry_of sets s->back: answers to this packet go to the node that sent it. */
static __always_inline void entry_of(struct __sk_buff *skb, struct scratch *s)
{
	struct mesh_addr entry = {{skb->cb[1], skb->cb[2], skb->cb[3], skb->cb[4]}};

	__builtin_memset(&s->back, 0, sizeof(s->back));
	s->back.src = s->p.dst;
	s->back.sport = s->p.dport;
	s->back.dst = s->p.src;
	s->back.dport = s->p.sport;
	s->back.entry = entry;
	s->back.flags = FLOW_INGRESS;
	s->back.seen = now();
	note_port(skb, s);
}

static __always_inline int is_entry_of(const struct flow *have, const struct scratch *s)
{
	return same_addr(&have->entry, &s->back.entry) && have->dport == s->back.dport;
}

/* known_port returns the source port that another_port chose for this packet's connection, or NULL. */
static __always_inline __be16 *known_port(struct scratch *s)
{
	__builtin_memset(&s->entered, 0, sizeof(s->entered));
	key_of(&s->entered.flow, &s->p, s->key.vni, ENTERED);
	s->entered.entry = s->back.entry;
	return bpf_map_lookup_elem(&entered, &s->entered);
}

/* follow updates the entry of a known connection. */
static __always_inline void follow(struct scratch *s, struct flow *have)
{
	if (have->flags & FLOW_CLOSING && opens(&s->p))
		have->flags &= ~(FLOW_CLOSING | FLOW_RESET | FLOW_SHARED);
	if ((have->flags ^ s->back.flags) & FLOW_RETURN || have->backend_port != s->back.backend_port) {
		have->flags = (have->flags & ~FLOW_RETURN) | (s->back.flags & FLOW_RETURN);
		have->backend_port = s->back.backend_port;
	}
	touch(s, have, ENTERED, CLIENT);
}

/*
 * another_port changes the source port of a connection. The client is, or was a moment ago, connected to the
 * same backend through another node, from the same port.
 */
static __always_inline int another_port(struct __sk_buff *skb, struct scratch *s, __be16 *known)
{
	__be16 port = known ? *known : 0;
	struct ended ended = {};

	for (int i = 0; i < PORT_TRIES; i++) {
		struct flow *taken;

		if (!port)
			port = random_port();
		s->key.dport = port;
		taken = bpf_map_lookup_elem(&flows, &s->key);
		if (taken && is_entry_of(taken, s)) {
			follow(s, taken);
			return set_port(skb, &s->p, s->p.l4, s->p.sport, port);
		}
		if (!taken || ports_free(taken, s->p.proto))
			break;
		longest_ended(&ended, taken, port);
		port = 0;
	}
	if (!port)
		port = ended.port;
	if (!port)
		return -1;
	s->key.dport = port;
	s->back.flags |= make_room(1, 1);
	bpf_map_update_elem(&flows, &s->key, &s->back, BPF_ANY);
	bpf_map_update_elem(&entered, &s->entered, &port, BPF_ANY);
	return set_port(skb, &s->p, s->p.l4, s->p.sport, port);
}

/* is_target reports whether published ports lead to the packet's destination. The desired state has all such ports of this node's containers. */
static __always_inline int is_target(const struct packet *p)
{
	struct target_key k = { .addr = p->dst, .port = p->dport, .proto = p->proto };

	return bpf_map_lookup_elem(&targets, &k) != NULL;
}

/* is_shared reports whether the packet continues a connection that has entered at another node. The backend sees it with this source port. */
static __always_inline int is_shared(struct scratch *s, __be16 port)
{
	struct flow *f;

	if (opens(&s->p))
		return 0;
	s->other = s->key;
	s->other.dport = port;
	f = bpf_map_lookup_elem(&flows, &s->other);
	return f && f->flags & FLOW_SHARED && (s->p.proto == IPPROTO_TCP || now() < bpf_ntohl(f->awaited));
}

enum entry {
	ENTRY_NOTED = 0,
	ENTRY_FAILED = 1, /* the packet could not be rewritten */
	ENTRY_CLOSED = 2, /* the packet belongs to no connection to a published port */
};

/*
 * note_entry stores the node that answers must go to. Only connections to published ports may enter at other nodes. Otherwise
 * any node could reach all ports of all containers, whatever their networks, and divert what they send to others.
 */
static __always_inline enum entry note_entry(struct __sk_buff *skb, struct scratch *s, __u32 vni)
{
	struct flow *have;
	__be16 *known;

	entry_of(skb, s);
	answer_to(&s->key, &s->p, vni, REVERSE);
	have = bpf_map_lookup_elem(&flows, &s->key);
	if (have && is_entry_of(have, s)) {
		follow(s, have);
		return ENTRY_NOTED;
	}
	known = known_port(s);
	if (is_shared(s, known ? *known : s->p.sport))
		return set_port(skb, &s->p, s->p.l4, s->p.sport, s->other.dport) ? ENTRY_FAILED : ENTRY_NOTED;
	if (!known && !is_target(&s->p))
		return ENTRY_CLOSED;
	/* A connection keeps its changed port, also when the client's own becomes free. */
	if ((have && !ports_free(have, s->p.proto)) || (known && !opens(&s->p)))
		return another_port(skb, s, known) ? ENTRY_FAILED : ENTRY_NOTED;
	if (known)
		bpf_map_delete_elem(&entered, &s->entered);
	s->back.flags |= make_room(1, 1);
	bpf_map_update_elem(&flows, &s->key, &s->back, BPF_ANY);
	return ENTRY_NOTED;
}

#endif
