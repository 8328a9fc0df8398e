/* SPDX-License-Identifier: GPL-2.0 */
/*
 * Counts of the status lines of HTTP/1, for ../responses.go. It is an estimate: a line counts if it begins a segment, on a connection whose
 * first data is such a line. So a repeated segment counts twice, and pipelined responses may count once.
 */
#ifndef MESH_IPVS_STATUS_H
#define MESH_IPVS_STATUS_H

#include "flow.h"

/* Clients outside are only told apart by a hash, since their number has no limit. */
#define OUTSIDE_GROUPS 64

struct response_key {
	__u32 service;
	__u32 group;            /* of a client outside, from 1 */
	struct mesh_addr party; /* the backend for those, or else the client */
};

struct responses {
	__u64 by_class[4]; /* 2xx to 5xx */
};

/* User space empties it. It is not pinned, so it belongs to no layout. */
struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_HASH);
	__uint(max_entries, 65536);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct response_key);
	__type(value, struct responses);
} responses SEC(".maps");

/* The beginning of a status line (RFC 9112 4). */
struct status_line {
	__be32 name;    /* "HTTP" */
	__be32 version; /* "/1.x" */
	char space, status[3];
};

static __always_inline int is_status_line(const struct status_line *l)
{
	return l->name == bpf_htonl(0x48545450) && (l->version & bpf_htonl(0xffffff00)) == bpf_htonl(0x2f312e00) && l->space == ' ';
}

/* count_status counts the response that s->p begins, if any. f is its REVERSE entry. Verified by itself, see choose. */
__noinline int count_status(struct __sk_buff *skb, struct flow *f)
{
	struct scratch *s = get_scratch();
	struct response_key k = {};
	struct responses *r, first = {};
	struct status_line line;
	__u32 class;

	if (!s || !f || bpf_skb_load_bytes(skb, s->p.l4 + s->p.tcp_header, &line, sizeof(line)) || !is_status_line(&line))
		return 0;
	if (line.status[0] == '1' && line.status[1] == '0' && line.status[2] == '1') /* another protocol follows */
		f->flags &= ~FLOW_HTTP;
	else if (!(f->flags & FLOW_HTTP))
		f->flags |= FLOW_HTTP;
	class = line.status[0] - '2';
	if (class > 3)
		return 0;
	k.service = f->service;
	if (from_outside(f->flags)) {
		k.group = 1 + hash_of(0, &f->dst) % OUTSIDE_GROUPS;
		k.party = s->p.src;
	} else {
		k.party = f->dst;
	}
	r = bpf_map_lookup_elem(&responses, &k);
	if (!r) {
		bpf_map_update_elem(&responses, &k, &first, BPF_NOEXIST);
		r = bpf_map_lookup_elem(&responses, &k);
	}
	asm volatile("" : "+r"(class)); /* or the compiler drops the mask that the verifier needs */
	if (r)
		r->by_class[class & 3]++;
	return 0;
}

/* may_have_status reports whether a backend's packet may begin a response. It must be called before FLOW_SERVED is set. */
static __always_inline int may_have_status(const struct packet *p, const struct flow *f)
{
	return (f->flags & (FLOW_SERVED | FLOW_HTTP)) != FLOW_SERVED && f->service && p->proto == IPPROTO_TCP && has_payload(p);
}

#endif
