/* SPDX-License-Identifier: GPL-2.0 */
/*
 * The ports of fragmented packets, with fair shares of the map fragments. It needs an entry only until the packet's last
 * fragment has arrived.
 *
 * A source may freely have a sixteenth of the map: a container, all containers of another node, or a client outside. All sources
 * outside together may have a quarter, since their addresses may be forged. Beyond that, a packet takes the place of another one
 * in the ring fragment_ring: that which has it for longest.
 * So a source that sends many first fragments evicts no entry of those within their shares.
 */
#ifndef MESH_STAGE_FRAGMENT_H
#define MESH_STAGE_FRAGMENT_H

#include "packet.h"
#include "usage.h"

#define FRAGMENT_RING (FRAGMENTS / 2)
#define FRAGMENT_WINDOW (FRAGMENTS - FRAGMENT_RING) /* those in the ring are not counted */
#define FRAGMENT_SHARE (FRAGMENTS / 16)
#define FRAGMENT_OUTSIDE_SHARE (FRAGMENTS / 4)

#define FRAGMENTS_MADE 0    /* index whose `made` counts all entries, and whose `entries` is the salt of the hash */
#define FRAGMENTS_OUTSIDE 1 /* index of all sources outside */
#define FRAGMENTS_SOURCE 2  /* sources follow, by hash; a few share an index */
#define FRAGMENT_USAGES 4096

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, FRAGMENT_USAGES);
	__type(key, __u32);
	__type(value, struct usage);
	PINNED;
} fragment_usages SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, FRAGMENT_RING);
	__type(key, __u32);
	__type(value, struct fragment_key);
	PINNED;
} fragment_ring SEC(".maps");

/* The next place in the ring. Each CPU has its own, or two of them would take the same place. */
struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, __u32);
} fragment_hand SEC(".maps");

/* fragment_usage returns the usage of a source, or with by_network that of its IPv6 /64 network, which one machine outside may have. */
static __always_inline struct usage *fragment_usage(__u32 vni, const struct mesh_addr *source, int by_network)
{
	__u32 h = FRAGMENTS_MADE;
	struct usage *salt = bpf_map_lookup_elem(&fragment_usages, &h);

	if (!salt)
		return NULL;
	if (!salt->entries)
		salt->entries = bpf_get_prandom_u32() | 1;
	h = mixed(mixed(mixed(salt->entries, vni), source->w[0]), source->w[1]);
	if (!by_network)
		h = mixed(mixed(h, source->w[2]), source->w[3]);
	h = FRAGMENTS_SOURCE + h % (FRAGMENT_USAGES - FRAGMENTS_SOURCE);
	return bpf_map_lookup_elem(&fragment_usages, &h);
}

/* fragment_is_free counts an entry for the packet. It reports whether the packet needs no place in the ring. */
static __always_inline int fragment_is_free(struct usage *own, __u32 outside)
{
	__u32 counted = FRAGMENTS_MADE, all = FRAGMENTS_OUTSIDE;
	struct usage *clock = bpf_map_lookup_elem(&fragment_usages, &counted);
	struct usage *strangers = bpf_map_lookup_elem(&fragment_usages, &all);

	if (!clock || !strangers || !own || entries_of(own, clock->made, FRAGMENT_WINDOW) >= FRAGMENT_SHARE)
		return 0;
	if (outside && entries_of(strangers, clock->made, FRAGMENT_WINDOW) >= FRAGMENT_OUTSIDE_SHARE)
		return 0;
	own->entries++;
	if (outside)
		strangers->entries++;
	__sync_fetch_and_add(&clock->made, 1);
	return 1;
}

/* remember_ports stores the ports of a first fragment, so that parse finds them for the others. It counts for own, see fragment_usage. */
static __always_inline void remember_ports(const struct packet *p, __u32 vni, struct usage *own, __u32 outside)
{
	struct ports ports = { .source = p->sport, .dest = p->dport };
	struct fragment_key k;

	fragment_of(&k, p, vni);
	if (!fragment_is_free(own, outside)) {
		__u32 zero = 0, *hand = bpf_map_lookup_elem(&fragment_hand, &zero), place;
		struct fragment_key *old;

		if (!hand)
			return;
		if (!*hand)
			*hand = bpf_get_prandom_u32();
		place = (*hand)++ % FRAGMENT_RING;
		old = bpf_map_lookup_elem(&fragment_ring, &place);
		if (!old)
			return;
		bpf_map_delete_elem(&fragments, old);
		*old = k;
	}
	bpf_map_update_elem(&fragments, &k, &ports, BPF_ANY);
}

#endif
