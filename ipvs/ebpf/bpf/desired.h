/* SPDX-License-Identifier: GPL-2.0 */
/* Keys and values of the desired state: services, backends, and this node. */
#ifndef MESH_IPVS_DESIRED_H
#define MESH_IPVS_DESIRED_H

#include "../../../overlay/datapath/bpf/hook.h"

struct service_key {
	__u32 vni;
	struct mesh_addr addr; /* of a published port: zero for any IPv4 address of the node, all ones for any IPv6 address */
	__be16 port;           /* zero for any */
	__u8 proto;            /* zero for any */
	__u8 pad;
};

/*
 * The backends of a service are replaced together: user space writes the slots of the new
 * generation, then this value, and then deletes the old slots.
 */
struct service {
	__u32 id;
	__u32 generation;
	__u32 count;    /* of slots; zero if no backend takes new connections */
	__u32 affinity; /* seconds */
	__u8 algorithm;
	__u8 local; /* SERVICE_RETURN, SERVICE_BY_PACKET and SERVICE_HOLD; the other bits are for user space only */
	/* For user space only: ipvs.Ejection, in seconds. */
	__u16 eject_after;
	__u32 eject_within;
	__u32 eject_first;
	__u32 eject_longest;
};

#define SERVICE_RETURN 4 /* of a published port: direct server return where possible */
#define SERVICE_BY_PACKET 8 /* of a VIP: TCP is not translated at the socket */
#define SERVICE_HOLD 16 /* TCP connections wait for a backend: hold.h */

static __always_inline int takes_connections(const struct service *s)
{
	return s && (s->count || s->local & SERVICE_HOLD);
}

/* Addresses of ports that are published for processes of the node only. */
#define LOOPBACK4 bpf_htonl(0x7f000001)
#define LOOPBACK6 ((struct mesh_addr){{0, 0, 0, bpf_htonl(1)}})

/* Keep in step with algorithms in ../layout.go. */
enum algorithm {
	RANDOM2 = 0,
	ROUND_ROBIN = 1,
	LEAST_CONN = 2,
	MAGLEV = 3,
};

struct slot_key {
	__u32 service;
	__u32 generation;
	__u32 index;
};

struct slot {
	struct mesh_addr addr;
	__be16 port; /* zero to keep the client's */
	__u16 weight;
};

/* Backends that may have connections. Each packet is checked. */
struct backend_key {
	__u32 service;
	struct mesh_addr addr;
	__be16 port;
	__u16 pad;
};

#define BACKEND_DRAINING 1
#define BACKEND_EJECTED 4
#define BACKEND_AWAY 8 /* draining, and UDP flows move to other backends at once */
#define BACKEND_OUT (BACKEND_DRAINING | BACKEND_EJECTED) /* gets no new connections */
#define BACKEND_HERE 2 /* on this node */
/* The upper half has the weight, for user space only. */

/* Each kind of failure is counted by itself: a backend that accepts and resets succeeds in accepting. */
enum failure {
	NO_ANSWER = 0, /* refused, or did not answer a SYN before it was repeated */
	CUT_SHORT = 1, /* accepted, and reset before it sent anything */
	FAILURES,
};

struct streak {
	__u32 count; /* of consecutive failures */
	__u32 since; /* seconds since boot */
};

/* Failures of a backend. User space creates the entry; see ../../outliers.go. */
struct health {
	__u32 limit;  /* number of consecutive failures that is reported, or zero */
	__u32 window; /* duration of a streak, in seconds */
	__u32 told;   /* time of the last report */
	__u32 trial;  /* on probation: a bit for each failure that it has not yet disproved since its last ejection */
	struct streak streaks[FAILURES];
};

/* The last backend that succeeded, by port: failures on a port that no backend serves do not count. */
struct worker_key {
	__u32 service;
	__be16 port;
	__u8 proto;
	__u8 failure;
};

struct worker {
	struct mesh_addr addr;
	__be16 port; /* as in backend_key */
	__u16 pad;
	__u32 seen; /* seconds since boot */
};

/*
 * The last clients for which a backend succeeded and failed. A client can provoke failures by invalid packets or requests.
 * So failures of a single client do not count if the backend works for others.
 */
struct clients_key {
	struct backend_key backend;
	__u32 failure;
};

struct clients {
	struct mesh_addr served;
	struct mesh_addr failed; /* the first client of the streak */
	__u32 seen;              /* time of the last success, in seconds since boot */
	__u32 several;           /* the streak has more than one client */
};

/* A report of a failing backend to user space. */
struct suspect {
	struct backend_key backend;
	__u32 failure;
	__u32 count;
	__be16 port; /* that clients connected to */
	__u8 proto;
	__u8 worked; /* it has succeeded since its last ejection */
	__u8 pad[4];
};

/* The services of a group share their affinities. */
struct group {
	__u32 id;    /* zero if the service is in none */
	__be16 port; /* of this service's backends */
	__u16 pad;
};

#define GROUP_BIT 0x80000000

struct affinity_key {
	__u32 service; /* its ID, or that of its group with GROUP_BIT */
	struct mesh_addr client;
};

struct affinity {
	struct mesh_addr addr;
	__be16 port; /* as in backend_key */
	__u16 pad;
	__u32 seen; /* seconds since boot */
};

struct node {
	__u64 netns; /* cookie of the node's own network namespace */
	__u32 mesh_vni;
	__u32 addr4; /* replaces 127.0.0.1; zero if there is none */
	__u32 flags;
	__u32 limit; /* the longest packet that reaches other nodes, or zero */
	struct mesh_addr addr6; /* replaces ::1; zero to use addr4 */
};

#define NODE_SOCKETS 1 /* VIPs are translated when sockets of known containers connect */
#define NODE_ADMIT 2   /* the host's packet filter decides on new connections to published ports */
#define NODE_MIGRATING 4 /* some connections are still in former maps: migrate.h */

/*
 * Priority of packets that pass the host's packet filter, with the index of the device on
 * which they came in; see ask_filter() and overlay/nft/firewall/admit.go.
 */
#define ADMIT 0x4d000000
#define ADMIT_MASK 0xff000000
#define ADMIT_LAYER3 0x800000 /* the device has no Ethernet header */
#define ADMIT_IFINDEX 0x7fffff
#define REDIRECTED_IFINDEX ADMIT_IFINDEX /* a rule of the host has redirected the packet, see firewall/redirect.go */
/* Priority of sockets of the node that connect to a published port, see keep_destination(). */
#define FROM_NODE 0x4e000000
/* Priority of responses on lo to a UDP socket of the node, whose own port may be a published one. */
#define TO_NODE 0x4f000000

/* An address identifies a container of this node: the overlay lets no other container use it. */
struct client_key {
	__u32 vni;
	struct mesh_addr addr;
};

#define CLIENT_NETWORKS 16

/* The networks of a container, with its address on each. */
struct client {
	__u32 count; /* of the networks whose VIPs are translated at the socket */
	struct client_key networks[CLIENT_NETWORKS];
};

#define PORT_WORDS 1024 /* 65536 bits */

/* A container's port that published ports lead to. */
struct target_key {
	struct mesh_addr addr;
	__be16 port; /* never zero */
	__u8 proto;
	__u8 pad;
};

#endif
