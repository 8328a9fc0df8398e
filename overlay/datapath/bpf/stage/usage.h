/* SPDX-License-Identifier: GPL-2.0 */
/* Estimates of how many entries of an LRU map a source has, for fair shares. */
#ifndef MESH_STAGE_USAGE_H
#define MESH_STAGE_USAGE_H

#include "keys.h"

struct usage {
	__u32 entries;
	__u32 made; /* number of entries ever made in the map, at the time of the estimate */
};

/*
 * entries_of updates an estimate and returns it. The kernel does not report what it evicts. But an entry
 * is evicted after about `window` new ones, so an estimate decreases by so much with each new entry.
 */
static __always_inline __u32 entries_of(struct usage *u, __u32 made, __u32 window)
{
	__u32 since = made - u->made;

	if (-since < window) /* entries were given back, or another processor is ahead */
		return u->entries;
	if (since >= window)
		u->entries = 0;
	else if (since > window / 64)
		u->entries -= (__u64)u->entries * since / window;
	else
		return u->entries;
	u->made = made;
	return u->entries;
}

#endif
