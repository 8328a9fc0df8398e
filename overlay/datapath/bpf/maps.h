/* SPDX-License-Identifier: GPL-2.0 */
/* The overlay's maps. meshd writes them, the programs read them. They are pinned by name. */
#ifndef MESH_MAPS_H
#define MESH_MAPS_H

#include "stage/next.h"

/* A container's interface on this node, by the ifindex of the node's end. */
#define IFACE_MESH 1
#define IFACE_INTERNAL 2 /* on the mesh network, of a container whose other networks are all internal */
#define IFACE_RELAYED 0x80 /* on a network with multicast */

struct iface {
	__u32 vni;
	__u32 flags;
	struct mesh_addr addr4; /* zero: none */
	struct mesh_addr addr6;
	__u8 mac[6];
	__u8 host_bits; /* of the subnet of addr4 */
	__u8 pad;
};

/* Where an address is. Exactly one of ifindex, node and ENDPOINT_HOST is set. */
#define ENDPOINT_HOST 1 /* an address of this node: the gateway of the mesh network */
#define ENDPOINT_TUNNEL 2 /* on another node, only reached through the tunnel */
#define ENDPOINT_ENCRYPTED 4 /* on another node, only reached through WireGuard */

struct endpoint_key {
	__u32 vni;
	struct mesh_addr addr;
};

struct endpoint {
	__u32 ifindex; /* a container of this node: the node's end of its interface */
	__u32 flags;
	struct mesh_addr node; /* a container of another node */
	__u8 mac[6];
	__u8 pad[2];
};

struct subnet_key {
	__u32 prefixlen;
	struct mesh_addr addr;
};

struct config {
	__u32 vxlan_ifindex;
	__u16 vxlan_port; /* network byte order */
	__u8 router_mac[6];
};

/* Keep in step with datapath/drops.go. */
enum drop_reason {
	DROP_UNKNOWN_INTERFACE = 0,
	DROP_NOT_IP,
	DROP_FORGED_MAC,
	DROP_FORGED_ADDRESS,
	DROP_MULTICAST,
	DROP_NO_ENDPOINT,
	DROP_ISOLATED,
	DROP_FOREIGN_NETWORK,
	DROP_UNKNOWN_PEER,
	DROP_NO_TUNNEL,
	DROP_ARP,
	DROP_NOT_ENCRYPTED,
	DROP_INTERNAL,
	DROP_NO_STAGE,
	DROP_REASONS,
};

struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 16384);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, __u32);
	__type(value, struct iface);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
} mesh_ifaces SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 65536);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct endpoint_key);
	__type(value, struct endpoint);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
} mesh_endpoints SEC(".maps");

struct more_endpoint_key {
	__u32 bits; /* always those of the whole key */
	struct endpoint_key key;
};

/* The endpoints beyond those. A trie is slower than a hash table, but takes no memory while it is empty. */
struct {
	__uint(type, BPF_MAP_TYPE_LPM_TRIE);
	__uint(max_entries, (1 << 20) - 65536);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct more_endpoint_key);
	__type(value, struct endpoint);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
} mesh_more_endpoints SEC(".maps");

/* The subnets of all networks of this node; the value is the network's VNI. */
struct {
	__uint(type, BPF_MAP_TYPE_LPM_TRIE);
	__uint(max_entries, 65536);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct subnet_key);
	__type(value, __u32);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
} mesh_subnets SEC(".maps");

/* Encrypted networks by VNI, and how their packets travel. Releases before ENCRYPTED_BARE wrote ENCRYPTED_TUNNEL for all. */
#define ENCRYPTED_TUNNEL 1 /* tunnelled inside WireGuard */
#define ENCRYPTED_BARE 2   /* directly in WireGuard */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 32768); /* a cluster may have 20,000 networks */
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, __u32);
	__type(value, __u32);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
} mesh_encrypted SEC(".maps");

/* How encrypted packets reach a node: the WireGuard device, and the destination of tunnelled packets inside it. */
struct cipher {
	__u32 ifindex;
	struct mesh_addr inside; /* zero: no tunnel inside */
};

struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 16384);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct mesh_addr);
	__type(value, struct cipher);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
} mesh_ciphers SEC(".maps");

/* The reverse: the node of each address inside WireGuard, for the source of tunnelled packets. */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 16384);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct mesh_addr);
	__type(value, struct mesh_addr);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
} mesh_inside SEC(".maps");

/* The nodes that may send tunnelled packets, with these flags. */
#define PEER_KNOWN 1
#define PEER_ENCRYPT 2 /* all packets to it take WireGuard */
#define PEER_SEALED 4  /* none of its packets is accepted without WireGuard */

struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 16384);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct mesh_addr);
	__type(value, __u32);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
} mesh_peers SEC(".maps");

/*
 * Peers on a common link whose direct frames are accepted, see DESIGN.md. The MACs are set for
 * peers with an IPv6 address only, for which the programs cannot ask the kernel's neighbour table.
 */
struct onlink {
	__u32 ifindex;
	__u8 mac[6], own[6];
};

struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 16384);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct mesh_addr);
	__type(value, struct onlink);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
} mesh_onlink SEC(".maps");

/* The peers by the source MAC of the probes that they sent. */
struct sender_key {
	__u32 ifindex;
	__u8 mac[6];
	__u8 pad[2];
};

struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, 8192);
	__type(key, struct sender_key);
	__type(value, struct mesh_addr);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
} mesh_senders SEC(".maps");

/*
 * The time of each peer's last answer to a probe, in nanoseconds of the monotonic clock. Its lowest bit tells whether
 * the peer has noted our MAC in mesh_senders.
 */
#define ANSWER_NOTED 1ULL

struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 16384);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct mesh_addr);
	__type(value, __u64);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
} mesh_answers SEC(".maps");

/* The peers that direct frames are sent to, since probes were answered. The value is the device. */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 16384);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct mesh_addr);
	__type(value, __u32);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
} mesh_direct SEC(".maps");

/* The node's devices whose packets may still have a route, a tracked connection or the state of IPsec: see scrub.h. */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 4096);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, __u32);
	__type(value, __u32);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
} mesh_scrubbed SEC(".maps");

#define SWITCH_DIRECT 1 /* there may be entries in mesh_onlink */
#define SWITCH_ANSWER 2 /* peers may send direct frames if they arrive: answer their probes */
/* SWITCH_OUTPUT: see hook.h. */
#define SWITCH_IPSEC 8 /* the host has IPsec policies, so the tunnel's packets take no shortcut */
#define SWITCH_CHECKSUM 16 /* the tunnel runs in a VPN, and wireguard-go merges only UDP packets that have a checksum */

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, __u32);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
} mesh_switches SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, struct config);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
} mesh_config SEC(".maps");

/* The source MAC of packets that enter the cluster here and are tunnelled to a task. Peers without eBPF use it to return answers. */
struct self {
	__u8 mac[6];
	__u8 pad[2];
};

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, struct self);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
} mesh_self SEC(".maps");

/* The source address of the tunnel's packets, which peers check. Zero lets the routes choose, as needed behind NAT. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, struct mesh_addr);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
} mesh_source SEC(".maps");

/* The largest packet in bytes that fits into the tunnel to every peer. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, __u32);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
} mesh_mtu SEC(".maps");

/*
 * Dropped packets by reason. There is room for more reasons, since a pinned map of another size
 * would make datapath.Load replace all maps, and packets would be lost until they are filled.
 */
#define DROP_ROOM 64

struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, DROP_ROOM);
	__type(key, __u32);
	__type(value, __u64);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
} mesh_dropped SEC(".maps");

/* The stages that no packet of a container may skip: see MESH_REQUIRED. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, __u32);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
} mesh_required SEC(".maps");

/* Where the packet in MESH_POLICY_IN goes. It is pinned, since the stages before and after may be of different processes. */
struct delivery {
	__u32 ifindex;
	__u32 from_stack; /* the packet is already leaving through that device */
	__u8 macs[12];
};

struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, struct delivery);
	__uint(pinning, LIBBPF_PIN_BY_NAME);
} mesh_delivery SEC(".maps");

/* Must not be pinned, see hook.h: names change while no resolver runs. */
struct {
	__uint(type, BPF_MAP_TYPE_PROG_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, __u32);
} mesh_queries SEC(".maps");

#endif
