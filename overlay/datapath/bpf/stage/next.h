/* SPDX-License-Identifier: GPL-2.0 */
/* The order of the stages; see ../hook.h. */
#ifndef MESH_STAGE_NEXT_H
#define MESH_STAGE_NEXT_H

#include "../hook.h"

/* The overlay pins it. Others replace theirs by that one when they load. */
struct {
	__uint(type, BPF_MAP_TYPE_PROG_ARRAY);
	__uint(max_entries, MESH_STAGES);
	__type(key, __u32);
	__type(value, __u32);
} mesh_stages SEC(".maps");

/* next_stage passes the packet to the stage that follows. It returns only if that one is missing. */
static __always_inline int next_stage(struct __sk_buff *skb, const enum mesh_stage after)
{
	if (after == MESH_POLICY_IN) {
		bpf_tail_call_static(skb, &mesh_stages, MESH_HAND_OVER);
	} else if (after == MESH_QUERIES && skb->cb[1] & MESH_REQUIRED(MESH_POLICY_OUT)) {
		bpf_tail_call_static(skb, &mesh_stages, MESH_POLICY_OUT);
	} else {
		if (after == MESH_POLICY_OUT && skb->cb[1] & MESH_REQUIRED(MESH_RESUME))
			bpf_tail_call_static(skb, &mesh_stages, MESH_RESUME);
		bpf_tail_call_static(skb, &mesh_stages, MESH_BALANCE_CONTAINER);
		bpf_tail_call_static(skb, &mesh_stages, MESH_FORWARD_CONTAINER);
	}
	return TC_ACT_SHOT;
}

#endif
