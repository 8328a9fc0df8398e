/* SPDX-License-Identifier: GPL-2.0 */
/*
 * Statistics of backends, and detection of failing ones. A backend with a number of consecutive failures is
 * reported to user space, if another backend of the service succeeds. User space decides
 * whether to eject it (../../outliers.go).
 */
#ifndef MESH_IPVS_OUTLIERS_H
#define MESH_IPVS_OUTLIERS_H

#include "entries.h"
#include "refuse.h"

#define REPORT_BYTES (1 << 16)

/* It also carries the SYNs of hold.h, which are longer. */
struct {
	__uint(type, BPF_MAP_TYPE_RINGBUF);
	__uint(max_entries, REPORT_BYTES);
} suspects SEC(".maps");

/* refused counts a packet of a service that got no backend. */
static __always_inline void refused(__u32 service, enum drop_reason reason)
{
	struct refusal_key k = { .service = service, .reason = reason };
	__u64 *n, one = 1;

	if (!service)
		return;
	n = bpf_map_lookup_elem(&refusals, &k);
	if (n)
		(*n)++;
	else
		bpf_map_update_elem(&refusals, &k, &one, BPF_NOEXIST);
}

/*
 * count_begin counts the first packet of the connection s->flow. It creates the entry, so that backends
 * without connections from this node need none.
 */
__noinline int count_begin(void)
{
	struct scratch *s = get_scratch();
	struct backend_key who = {};
	struct counters *c;

	if (!s)
		return 0;
	who.service = s->flow.service;
	who.addr = s->flow.dst;
	who.port = s->flow.backend_port;
	c = bpf_map_lookup_elem(&counters, &who);
	if (!c) {
		struct counters none = {};

		bpf_map_update_elem(&counters, &who, &none, BPF_NOEXIST);
		c = bpf_map_lookup_elem(&counters, &who);
		if (!c)
			return 0;
	}
	c->connections++;
	c->packets++;
	c->bytes += s->p.length;
	return 0;
}

#define DOUBT_SECONDS 30 /* for this time after a success, a backend is assumed to work */

struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, 2048);
	__type(key, struct clients_key);
	__type(value, struct clients);
} judged SEC(".maps");

static __always_inline struct clients *clients_of(struct scratch *s)
{
	struct clients *c = bpf_map_lookup_elem(&judged, &s->judged);

	if (c)
		return c;
	bpf_map_update_elem(&judged, &s->judged, &s->nobody, BPF_NOEXIST);
	return bpf_map_lookup_elem(&judged, &s->judged);
}

/* doubtful notes the client of a failure. It reports whether all failures of the streak have the same client, while the backend works for others. */
static __always_inline int doubtful(struct scratch *s, __u32 count)
{
	struct clients *c = clients_of(s);

	if (!c)
		return 0;
	if (count == 1) {
		c->failed = s->client;
		c->several = 0;
	} else if (!same_addr(&c->failed, &s->client)) {
		c->several = 1;
	}
	return !c->several && !is_zero(&c->served) && !same_addr(&c->served, &s->client) && now() - c->seen <= DOUBT_SECONDS;
}

static __always_inline int works_elsewhere(const struct worker_key *k, const struct backend_key *who, __u32 window)
{
	struct worker *w = bpf_map_lookup_elem(&workers, k);

	return w && now() - w->seen <= window && (w->port != who->port || !same_addr(&w->addr, &who->addr));
}

/* note_failure counts a failure of s->judged, and reports it if necessary. Verified by itself, see choose. */
__noinline int note_failure(__u32 port, __u32 proto)
{
	struct scratch *s = get_scratch();
	struct worker_key k = { .port = port, .proto = proto };
	struct streak *streak;
	__u32 t = now(), count;
	struct health *h;
	int doubt;

	if (!s || s->judged.failure >= FAILURES)
		return 0;
	k.service = s->judged.backend.service;
	k.failure = s->judged.failure;
	h = bpf_map_lookup_elem(&health, &s->judged.backend);
	if (!h || !h->limit)
		return 0;
	streak = &h->streaks[k.failure & 1];
	if (t - streak->since > h->window) {
		streak->since = t;
		streak->count = 0;
	}
	__sync_fetch_and_add(&streak->count, 1);
	count = streak->count;
	doubt = doubtful(s, count);
	if (count < h->limit || h->told == t || doubt || !works_elsewhere(&k, &s->judged.backend, h->window))
		return 0;
	h->told = t; /* once a second is enough */

	struct suspect suspect = {
		.backend = s->judged.backend, .failure = k.failure, .port = port, .proto = proto,
		.count = count, .worked = !(h->trial & 1 << k.failure),
	};

	bpf_ringbuf_output(&suspects, &suspect, sizeof(suspect), 0);
	return 0;
}

/* note_success ends the streak of failures of s->judged. Verified by itself, see choose. */
__noinline int note_success(__u32 port, __u32 proto)
{
	struct scratch *s = get_scratch();
	struct worker_key k = { .port = port, .proto = proto };
	struct worker now_it = { .seen = now() };
	struct clients *c;
	struct health *h;
	struct worker *w;

	if (!s || s->judged.failure >= FAILURES)
		return 0;
	k.service = s->judged.backend.service;
	k.failure = s->judged.failure;
	now_it.addr = s->judged.backend.addr;
	now_it.port = s->judged.backend.port;
	h = bpf_map_lookup_elem(&health, &s->judged.backend);
	if (!h || !h->limit)
		return 0;
	h->streaks[k.failure & 1].count = 0;
	h->trial &= ~(1 << k.failure);
	c = clients_of(s);
	if (c) {
		c->served = s->client;
		c->seen = now_it.seen;
	}
	w = bpf_map_lookup_elem(&workers, &k);
	if (!w)
		bpf_map_update_elem(&workers, &k, &now_it, BPF_ANY);
	else if (w->seen != now_it.seen || w->port != now_it.port || !same_addr(&w->addr, &now_it.addr))
		*w = now_it;
	return 0;
}

/* failed notes a failure of a backend. port is the one that the client connected to. */
static __always_inline void failed(struct scratch *s, const struct backend_key *who, enum failure failure, const struct mesh_addr *client, __be16 port, __u8 proto)
{
	s->judged.backend = *who;
	s->judged.failure = failure;
	s->client = *client;
	note_failure(port, proto);
}

/* worked notes a success of a backend. */
static __always_inline void worked(struct scratch *s, const struct backend_key *who, enum failure failure, const struct mesh_addr *client, __be16 port, __u8 proto)
{
	s->judged.backend = *who;
	s->judged.failure = failure;
	s->client = *client;
	note_success(port, proto);
}

/* mark sets and clears flags of a REVERSE flow, and of its FORWARD flow. */
static __always_inline void mark(struct scratch *s, struct flow *f, __u16 set, __u16 clear)
{
	struct flow *g;

	f->flags = (f->flags | set) & ~clear;
	g = front_of(s, &s->key, f);
	if (g)
		g->flags = (g->flags | set) & ~clear;
}

/* asked_on counts a client's packet of a known FORWARD flow. A repeated SYN means that the backend did not answer. */
static __always_inline void asked_on(struct scratch *s, struct flow *f)
{
	struct backend_key who = { .service = f->service, .addr = f->dst, .port = f->backend_port };
	struct counters *c;

	if (!f->service)
		return;
	c = bpf_map_lookup_elem(&counters, &who);
	if (c) {
		c->packets++;
		c->bytes += s->p.length;
	}
	/* A SYN is first repeated after a second (RFC 6298 2.1). */
	if (!opens(&s->p) || f->flags & (FLOW_ACCEPTED | FLOW_CLOSING | FLOW_LATE) || f->seen == now())
		return;
	f->flags |= FLOW_LATE;
	if (c)
		c->timeouts++;
	failed(s, &who, NO_ANSWER, &s->key.src, f->dport, IPPROTO_TCP);
}

/* reset_by handles a reset by the backend. It is no failure if the connection was closing or stale, or network policy forbids it. */
static __always_inline void reset_by(struct scratch *s, const struct backend_key *who, const struct flow *f, struct counters *c)
{
	if (f->flags & FLOW_CLOSING || s->p.window == PROHIBITED_WINDOW)
		return;
	if (f->flags & FLOW_ASSURED && answers_probe(&s->p))
		return;
	if (!(f->flags & FLOW_ACCEPTED)) {
		if (c)
			c->refusals++;
		failed(s, who, NO_ANSWER, &s->key.dst, s->key.sport, IPPROTO_TCP);
		return;
	}
	if (c)
		c->resets++;
	/* A task also resets a connection whose client does not complete the handshake, as with a forged address. */
	if (!(f->flags & FLOW_SERVED) && (f->flags & FLOW_ASSURED || !from_outside(f->flags)))
		failed(s, who, CUT_SHORT, &s->key.dst, s->key.sport, IPPROTO_TCP);
}

/* answers_on counts a backend's packet of a known REVERSE flow, and notes successes and failures. */
static __always_inline void answers_on(struct scratch *s, struct flow *f)
{
	struct backend_key who = { .service = f->service, .addr = s->key.src, .port = f->backend_port };
	struct counters *c;

	if (!f->service)
		return;
	c = bpf_map_lookup_elem(&counters, &who);
	if (c) {
		c->answer_packets++;
		c->answer_bytes += s->p.length;
	}
	if (s->p.proto == IPPROTO_TCP && s->p.tcp_flags & TCP_RST) {
		reset_by(s, &who, f, c);
		return;
	}
	if (!(f->flags & FLOW_ACCEPTED)) {
		mark(s, f, FLOW_ACCEPTED, 0);
		worked(s, &who, NO_ANSWER, &s->key.dst, s->key.sport, s->p.proto);
	}
	if (s->p.proto == IPPROTO_TCP && !(f->flags & FLOW_SERVED) && (s->p.tcp_flags & TCP_FIN || has_payload(&s->p))) {
		mark(s, f, FLOW_SERVED, 0);
		worked(s, &who, CUT_SHORT, &s->key.dst, s->key.sport, IPPROTO_TCP);
	}
}

/* refused_by notes a failure after an ICMP error about a client's packet. f is the REVERSE flow of the quoted packet. */
static __always_inline void refused_by(struct __sk_buff *skb, struct scratch *s, struct flow *f)
{
	struct backend_key who = { .service = f->service, .addr = s->key.src, .port = f->backend_port };
	struct counters *c;
	__u8 kind[2];

	if (!f->service || bpf_skb_load_bytes(skb, s->p.l4, kind, sizeof(kind)))
		return;
	if (s->p.v6 ? kind[0] != ICMP6_UNREACHABLE : kind[0] != ICMP_UNREACHABLE || kind[1] == ICMP_TOO_BIG)
		return;
	if (kind[1] == (s->p.v6 ? ICMP6_PROHIBITED : ICMP_PROHIBITED)) {
		mark(s, f, FLOW_LATE, 0); /* the client may repeat its SYN, which is no timeout */
		return;
	}
	/* Any host can send such errors. Only those from the backend's own address count, which the overlay protects. */
	if (!same_addr(&s->p.src, &s->key.src))
		return;
	/* An established TCP connection survives such errors (RFC 1122 4.2.3.9). */
	if (s->key.proto == IPPROTO_TCP && f->flags & FLOW_ACCEPTED)
		return;
	c = bpf_map_lookup_elem(&counters, &who);
	if (c)
		c->refusals++;
	if (f->flags & FLOW_ACCEPTED)
		mark(s, f, 0, FLOW_ACCEPTED);
	failed(s, &who, NO_ANSWER, &s->key.dst, s->key.sport, s->key.proto);
}

#endif
