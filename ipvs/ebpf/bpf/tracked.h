/* SPDX-License-Identifier: GPL-2.0 */
/* Keys and values of what the programs track: connections, sockets and counters. */
#ifndef MESH_IPVS_TRACKED_H
#define MESH_IPVS_TRACKED_H

#include "../../../overlay/datapath/bpf/stage/keys.h"
#include "desired.h"

/* Flags beside those of keys.h. */
#define FLOW_INGRESS 1        /* to a published port */
#define FLOW_FROM_LO 2        /* from a process of this node */
#define FLOW_FROM_CONTAINER 4 /* from a container of this node */
#define FLOW_ACCEPTED 16      /* the backend has answered */
#define FLOW_SERVED 32        /* the backend has sent data */
#define FLOW_LATE 64          /* the SYN was repeated before the backend answered */
#define FLOW_RESET 128        /* RST was seen: there is no TIME-WAIT */
#define FLOW_RETURN 256       /* direct server return: answers need not pass the entry node */
#define FLOW_HTTP 4096 /* the backend speaks HTTP/1: status.h. Earlier versions set it in entries without a service */
#define FLOW_SHARED 8192 /* the address that the client called moves, so its packets may enter at any node: ../move.go */
#define FLOW_HELD 16384 /* user space repeats the SYN until the backend accepts: hold.h */
#define FLOW_WATCHED 32768 /* the backend's SYN|ACK has passed this node, and so will its FIN, even with FLOW_RETURN: see to_return */

/* The addresses and ports that a packet gets. */
struct flow {
	struct mesh_addr src;
	struct mesh_addr dst;
	/* The node where the connection entered, which rewrites answers. Zero for this node. */
	struct mesh_addr entry;
	__be16 sport;
	__be16 dport;
	__be16 backend_port; /* as in backend_key; with entry and FLOW_RETURN, the published port */
	__u16 flags;
	__u32 ifindex; /* of the device where it entered */
	__u32 service; /* zero if only the source port is changed */
	__u32 seen;    /* time of the last packet, in seconds since boot; FORWARD: of the client */
	/* TCP: acknowledgement that completes the handshake; zero until the backend's SYN|ACK was seen. UDP: when FLOW_SHARED ends. */
	__be32 awaited;
	struct tracking tracking; /* REVERSE only, but see ask_again */
};

_Static_assert(sizeof(struct flow) <= 88, "an entry must fit into 192 bytes of the kernel");

struct entered_key {
	struct flow_key flow;
	struct mesh_addr entry;
};

/*
 * Translations at sockets. The key is the address that the socket asked for (FORWARD), or the backend that it
 * got (REVERSE).
 */
struct socket_key {
	__u64 socket; /* cookie */
	struct mesh_addr addr;
	__be16 port;
	__u8 proto;
	__u8 direction;
	__u32 pad;
};

struct socket_peer {
	struct mesh_addr addr;
	__be16 port;
	__be16 backend_port; /* as in backend_key */
	__u32 service;
	__u32 vni;
	__u32 seen; /* time of the last use, in seconds since boot */
};

struct dialled {
	struct socket_peer asked;
	struct mesh_addr backend;
	__be16 port;
	__u16 pad;
};

/* Counters of a backend. An entry whose key has only the service is the sum of its removed backends. */
struct counters {
	__u64 connections;
	__u64 packets; /* of clients */
	__u64 bytes;   /* IP packets with their headers */
	__u64 answer_packets;
	__u64 answer_bytes;
	__u64 refusals; /* RST to a SYN, ICMP unreachable */
	__u64 timeouts; /* connections with a repeated SYN */
	__u64 resets;   /* by the backend, of connections that were not closing */
};

/* Connections that are counted together: uses.h. */
struct use_key {
	struct backend_key backend; /* only its address if they have entered at another node */
	struct mesh_addr client;    /* zero for all clients outside */
	struct mesh_addr called;    /* zero if they have entered at another node */
	__u32 vni;
	__be16 port; /* that was called */
	__u8 proto;
	__u8 origin; /* the first three flags of struct flow */
};

struct use {
	__s32 tracked;
	__s32 open;
	__u32 period;          /* of the last new connection */
	__u32 begun;           /* new connections in that period */
	__u32 begun_before;    /* ... and in the one before */
	__u32 used;            /* when a TCP connection was last established or ended, in seconds since boot */
	struct mesh_addr user; /* its client */
};

struct refusal_key {
	__u32 service;
	__u32 reason;
};

/* Keep in step with dropReasons in ../layout.go. */
enum drop_reason {
	DROP_NO_BACKEND = 0, /* refused: no backend is available */
	DROP_BACKEND_GONE,   /* reset: the connection's backend was removed */
	DROP_FRAGMENT,       /* a fragment whose first one was not seen */
	DROP_PROTOCOL,       /* to a VIP, but neither TCP, UDP nor an echo request */
	DROP_REWRITE,        /* rewriting the packet failed */
	DROP_NO_FORWARD,     /* the overlay's forwarding program is missing */
	DROP_TOO_BIG,        /* exceeds the MTU between nodes; the client gets an ICMP error */
	DROP_TABLE_FULL,     /* refused: the table of connections has no room for this client */
	DROP_NO_ENTRY,       /* no source port was free, or the kernel had no memory; the client tries again */
	DROP_REASONS,
};

#endif
