/* SPDX-License-Identifier: GPL-2.0 */
/*
 * The handshake and the end of a TCP connection. It is closed when both FINs are acknowledged, or when one end has reset it. Until then it may carry data.
 *
 * The NEAR end is a container, whose packets nobody can forge. The FAR end may be outside the cluster.
 */
#ifndef MESH_STAGE_TCP_H
#define MESH_STAGE_TCP_H

#include "packet.h"

enum end {
	FAR = 0,
	NEAR = 1,
};

/* Bits of tracking.sent. */
#define SENT_FIN 1
#define SENT_LAST_ACK 2 /* it has acknowledged the other end's FIN */
#define SENT_RESET 4
/* Only the FAR end has the following ones. */
#define SENT_LIKELY_RESET 8    /* the reset counts unless the NEAR end goes on */
#define SENT_DOUBTFUL_RESET 16 /* the reset does not count, although the NEAR end may have accepted it */
#define SENT_NOTHING 32        /* the NEAR end waits for an acknowledgement, and sends no packet when it gives up */
#define SENT_NO_REPLY 64       /* it may wait, too: its last segment has followed a shorter pause, or was a bare ACK */
#define SENT_SILENCE (SENT_NOTHING | SENT_NO_REPLY)

/* A reset this close to the expected sequence number is accepted, or answered by a challenge ACK (RFC 5961 3.2). */
#define RESET_WINDOW 65536
/* After this time without a packet, no earlier acknowledgement is still on its way, or delayed. */
#define SETTLED_SECONDS 5

static __always_inline int is_reset(const struct tracking *t)
{
	return (t->sent[FAR] | t->sent[NEAR]) & (SENT_RESET | SENT_LIKELY_RESET);
}

static __always_inline int is_closed(const struct tracking *t)
{
	return is_reset(t) || t->sent[FAR] & t->sent[NEAR] & SENT_LAST_ACK;
}

/* is_closing reports whether either end has sent a FIN or a reset. */
static __always_inline int is_closing(const struct tracking *t)
{
	return (t->sent[FAR] | t->sent[NEAR]) & ~SENT_SILENCE;
}

/* may_go_stale reports whether an end may drop its socket without another packet: it waits for a FIN or an acknowledgement. */
static __always_inline int may_go_stale(const struct tracking *t)
{
	return t->sent[FAR] | t->sent[NEAR];
}

static __always_inline void reopen(struct tracking *t)
{
	t->sent[FAR] = 0;
	t->sent[NEAR] = 0;
}

static __always_inline int is_bare_ack(const struct packet *p)
{
	return p->proto == IPPROTO_TCP && !(p->tcp_flags & (TCP_SYN | TCP_FIN | TCP_RST)) && !has_payload(p);
}

/*
 * completes reports whether a segment shows that the handshake is complete. The client has to prove that it receives the server's
 * packets, which a forged source does not. So it acknowledges the SYN|ACK, or the server sends data or acknowledges some. Other
 * segments prove nothing: during the handshake, a server responds to anything outside the window by an ACK (RFC 9293 3.10.7.4).
 *
 * If the SYN|ACK was seen, `accepted` is set. `awaited` then acknowledges it, and t->expected is what it has acknowledged itself.
 */
static __always_inline int completes(const struct tracking *t, const struct packet *p, enum sender from, int accepted, __u32 awaited)
{
	if (p->tcp_flags & (TCP_SYN | TCP_RST))
		return 0;
	if (from == CLIENT)
		return accepted && bpf_ntohl(p->ack) == awaited;
	return !is_bare_ack(p) || (accepted && bpf_ntohl(p->ack) != t->expected);
}

/* is_probe reports whether the packet only asks if a connection still exists. It is no sign of life. */
static __always_inline int is_probe(const struct packet *p)
{
	return !p->seq && !p->ack && is_bare_ack(p);
}

/* answers_probe reports whether a reset is the response to such a packet. */
static __always_inline int answers_probe(const struct packet *p)
{
	return !p->seq && !(p->tcp_flags & TCP_ACK);
}

static __always_inline __u32 end_of_data(const struct packet *p)
{
	return bpf_ntohl(p->seq) + (p->length + L3 - p->l4 - p->tcp_header);
}

static __always_inline void note_fin(struct tracking *t, const struct packet *p, const enum end from)
{
	if (p->tcp_flags & TCP_FIN) {
		t->fin[from] = end_of_data(p) + 1;
		t->sent[from] |= SENT_FIN;
	}
	if (t->sent[!from] & SENT_FIN && p->tcp_flags & TCP_ACK && bpf_ntohl(p->ack) == t->fin[!from])
		t->sent[from] |= SENT_LAST_ACK;
}

static __always_inline void note_expected(struct tracking *t, const struct packet *p)
{
	if (p->tcp_flags & TCP_ACK && t->expected != bpf_ntohl(p->ack))
		t->expected = bpf_ntohl(p->ack);
}

/* note_near notes a segment of the NEAR end. idle is the time since the previous packet, in seconds. */
static __always_inline void note_near(struct tracking *t, const struct packet *p, __s32 idle)
{
	if (p->tcp_flags & TCP_RST) {
		t->sent[NEAR] |= SENT_RESET;
		return;
	}
	/* Data right after a reset has only crossed it. */
	if (t->sent[FAR] & SENT_LIKELY_RESET && (is_bare_ack(p) || idle > 0))
		t->sent[FAR] = (t->sent[FAR] & ~SENT_LIKELY_RESET) | SENT_DOUBTFUL_RESET;
	if (idle >= SETTLED_SECONDS && !is_bare_ack(p))
		t->sent[FAR] |= SENT_NOTHING;
	else if (idle >= (is_bare_ack(p) ? SETTLED_SECONDS : 1))
		t->sent[FAR] |= SENT_NO_REPLY;
	note_expected(t, p);
	note_fin(t, p, NEAR);
}

/* note_far notes a segment of the FAR end. Linux also accepts a reset that has the sequence number of the preceding FIN. */
static __always_inline void note_far(struct tracking *t, const struct packet *p, int forgeable)
{
	if (!(p->tcp_flags & TCP_RST)) {
		if (t->sent[FAR] & (SENT_SILENCE | SENT_DOUBTFUL_RESET))
			t->sent[FAR] &= ~(SENT_SILENCE | SENT_DOUBTFUL_RESET);
		note_fin(t, p, FAR);
	} else if (!forgeable) {
		t->sent[FAR] |= SENT_RESET;
	} else if (bpf_ntohl(p->seq) + 1 - t->expected <= RESET_WINDOW) {
		t->sent[FAR] |= SENT_LIKELY_RESET;
	} else {
		t->sent[FAR] |= SENT_DOUBTFUL_RESET;
	}
}

#endif
