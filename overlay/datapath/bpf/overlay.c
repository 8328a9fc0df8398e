// SPDX-License-Identifier: GPL-2.0
/*
 * The overlay's data path: for each kind of device a guard program, which checks
 * the source, and a forwarding program, which finds the destination. Other stages
 * are tail-called in between; see hook.h.
 *
 * One VXLAN device in external mode (RFC 7348; "collect metadata") carries all
 * networks: the VNI and the other node's address are metadata of the packet.
 * bpf_redirect_peer hands a packet to a container without a bridge, and without a
 * second pass through a network stack.
 *
 * Decisions depend on addresses only, never on ports, so fragments need no state.
 */
#include <linux/bpf.h>
#include <linux/if_ether.h>
#include <linux/in.h>
#include <linux/in6.h>
#include <linux/ip.h>
#include <linux/ipv6.h>
#include <linux/udp.h>
#include <stddef.h>
#include <bpf/bpf_helpers.h>
#include <bpf/bpf_endian.h>

#include "from_container.h"
#include "from_peer.h"
#include "from_outside.h"

char _license[] SEC("license") = "GPL";
