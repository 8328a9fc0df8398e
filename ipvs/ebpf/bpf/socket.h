/* SPDX-License-Identifier: GPL-2.0 */
/*
 * Translation of VIPs at the socket. A container that connects to a VIP gets a connection to a backend, but still
 * sees the VIP as its peer. No packet needs to be translated, and an idle connection depends on no entry.
 *
 * The cookie of the network namespace identifies the container, once learn.h knows it. Until
 * then, and in all other cases, packets are translated.
 *
 * The same holds for connected UDP sockets: translation by packets can send their datagrams to another backend
 * when theirs is removed.
 *
 * No container evicts the entries of others from the map sockets. A container may freely have an eighth of it. Beyond that,
 * a new entry replaces an idle one of such containers. The ring socket_ring has their keys.
 */
#ifndef MESH_IPVS_SOCKET_H
#define MESH_IPVS_SOCKET_H

#include "choose.h"
#include "../../../overlay/datapath/bpf/stage/usage.h"

#define SOCKET_RING (SOCKETS / 4)
#define SOCKET_WINDOW (SOCKETS - SOCKET_RING) /* those in the ring are not counted */
#define SOCKET_SHARE (SOCKETS / 8)
#define SOCKET_TRIES 4

/* After this time without a use, an entry in the ring is idle. Programs ask for the peer of a TCP socket right after they connect. */
#define SOCKET_IDLE_SECONDS(proto) ((proto) == IPPROTO_TCP ? 1 : 10)

#define SOCKETS_MADE 0      /* index whose `made` counts all entries */
#define SOCKETS_CONTAINER 1 /* containers follow, by hash; a few share an index */
#define SOCKET_USAGES 8192

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, SOCKET_USAGES);
	__type(key, __u32);
	__type(value, struct usage);
	PINNED;
} socket_usages SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, SOCKET_RING);
	__type(key, __u32);
	__type(value, struct socket_key);
	PINNED;
} socket_ring SEC(".maps");

/* socket_client returns the networks of the socket's container, or NULL if it is unknown or not of this node. */
static __always_inline struct client *socket_client(struct bpf_sock_addr *ctx, const struct node *n)
{
	__u64 netns = bpf_get_netns_cookie(ctx);
	struct client_key *name;

	if (!(n->flags & NODE_SOCKETS) || netns == n->netns)
		return NULL;
	name = bpf_map_lookup_elem(&known, &netns);
	if (!name) {
		__u64 socket = bpf_get_socket_cookie(ctx);

		/* Sockets of other containers may send a lot, and a lookup is cheaper than an update. */
		if (!bpf_map_lookup_elem(&strangers, &socket))
			bpf_map_update_elem(&strangers, &socket, &netns, BPF_ANY);
		return NULL;
	}
	return bpf_map_lookup_elem(&clients, name);
}

static __always_inline int is_v4(const struct mesh_addr *a)
{
	return a->w[0] == 0 && a->w[1] == 0 && a->w[2] == MESH_V4_PREFIX;
}

/* find looks for a VIP on the container's networks. If it returns zero, it has set the service and the container's address on that network. */
static __always_inline int find(const struct client *c, const struct mesh_addr *vip, struct service_key *service, struct mesh_addr *own)
{
	__builtin_memset(service, 0, sizeof(*service));
	service->addr = *vip;
	for (int i = 0; i < CLIENT_NETWORKS; i++) {
		if (i >= c->count)
			break;
		if (is_v4(&c->networks[i].addr) != is_v4(vip))
			continue;
		service->vni = c->networks[i].vni;
		if (bpf_map_lookup_elem(&services, service)) {
			*own = c->networks[i].addr;
			return 0;
		}
	}
	return -1;
}

static __always_inline void socket_key_of(struct socket_key *k, struct bpf_sock_addr *ctx, const struct mesh_addr *addr, enum direction d)
{
	__builtin_memset(k, 0, sizeof(*k));
	k->socket = bpf_get_socket_cookie(ctx);
	k->addr = *addr;
	k->port = (__be16)ctx->user_port;
	k->proto = ctx->protocol;
	k->direction = d;
}

static __always_inline int still_there(const struct socket_peer *to)
{
	struct backend_key k = { .service = to->service, .addr = to->addr, .port = to->backend_port };
	__u32 *state = bpf_map_lookup_elem(&backends, &k);

	return state && !(*state & (BACKEND_EJECTED | BACKEND_AWAY));
}

/*
 * answers reports whether a datagram to a VIP is an answer to the container itself: with translation by packets,
 * a container that is its own backend gets requests from the VIP. See to_vip.
 */
static __always_inline int answers(struct bpf_sock_addr *ctx, const struct service_key *service, const struct mesh_addr *own)
{
	struct flow_key k = {
		.src = *own, .dst = service->addr, .dport = (__be16)ctx->user_port,
		.proto = IPPROTO_UDP, .direction = REVERSE, .vni = service->vni,
	};

	if (!ctx->sk)
		return 0;
	k.sport = bpf_htons(ctx->sk->src_port);
	return bpf_map_lookup_elem(&flows, &k) != NULL;
}

/* socket_is_free counts an entry for a container's network namespace. It reports whether the entry needs no place in the ring. */
static __always_inline int socket_is_free(__u64 netns)
{
	__u32 counted = SOCKETS_MADE, h = SOCKETS_CONTAINER + mixed(mixed(0, netns), netns >> 32) % (SOCKET_USAGES - SOCKETS_CONTAINER);
	struct usage *clock = bpf_map_lookup_elem(&socket_usages, &counted);
	struct usage *own = bpf_map_lookup_elem(&socket_usages, &h);

	if (!clock || !own || entries_of(own, clock->made, SOCKET_WINDOW) >= SOCKET_SHARE)
		return 0;
	own->entries++;
	__sync_fetch_and_add(&clock->made, 1);
	return 1;
}

/* replace_socket puts k into the ring, and deletes the entry that had the place: an idle one, or that of a few which was used least recently. */
static __always_inline void replace_socket(const struct socket_key *k)
{
	__u32 best = 0, oldest = ~0, from = bpf_get_prandom_u32(), t = now();
	struct socket_key *old;

	for (__u32 i = 0; i < SOCKET_TRIES; i++) {
		__u32 place = (from + i) % SOCKET_RING;
		struct socket_peer *p;

		old = bpf_map_lookup_elem(&socket_ring, &place);
		p = old ? bpf_map_lookup_elem(&sockets, old) : NULL;
		if (p && p->seen >= oldest)
			continue;
		best = place;
		oldest = p ? p->seen : 0;
		if (!p || t - p->seen > SOCKET_IDLE_SECONDS(old->proto))
			break;
	}
	old = bpf_map_lookup_elem(&socket_ring, &best);
	if (!old)
		return;
	bpf_map_delete_elem(&sockets, old);
	*old = *k;
}

static __always_inline void add_socket(__u64 netns, const struct socket_key *k, const struct socket_peer *to)
{
	if (!socket_is_free(netns))
		replace_socket(k);
	bpf_map_update_elem(&sockets, k, to, BPF_ANY);
}

/* find_socket returns an entry and notes its use, or returns NULL. */
static __always_inline struct socket_peer *find_socket(const struct socket_key *k)
{
	struct socket_peer *p = bpf_map_lookup_elem(&sockets, k);
	__u32 t;

	if (!p)
		return NULL;
	t = now();
	if (p->seen != t)
		p->seen = t;
	return p;
}

/* choose_for_socket chooses a backend, and stores it for getpeername and recvmsg. UDP sockets keep it for further datagrams. */
static __always_inline int choose_for_socket(__u64 netns, struct socket_key *k, const struct service_key *service, const struct mesh_addr *own, struct socket_peer *to)
{
	/* The source port is not known yet. */
	struct client_id who = { .id.client = *own, .hash = bpf_get_prandom_u32() };
	struct socket_peer back = {};
	struct backend_key b;

	if (pick(service, &who, 0, &b))
		return -1;
	__builtin_memset(to, 0, sizeof(*to));
	to->addr = b.addr;
	to->backend_port = b.port;
	to->port = b.port ? b.port : k->port;
	to->service = b.service;
	to->vni = service->vni;
	to->seen = now();
	if (k->proto == IPPROTO_UDP)
		add_socket(netns, k, to);
	back = *to;
	back.addr = k->addr;
	back.port = k->port;
	k->addr = to->addr;
	k->port = to->port;
	k->direction = REVERSE;
	add_socket(netns, k, &back);
	return 0;
}

/* to_backend returns in `to` the backend that replaces a VIP. It returns non-zero if the address stays. */
static __always_inline int to_backend(struct bpf_sock_addr *ctx, const struct mesh_addr *vip, struct socket_peer *to)
{
	struct node *n = this_node();
	struct service_key service;
	struct socket_peer *same;
	struct mesh_addr own;
	struct socket_key k;
	struct service *s;
	struct client *c;

	if (!n || (ctx->protocol != IPPROTO_TCP && ctx->protocol != IPPROTO_UDP))
		return -1;
	c = socket_client(ctx, n);
	if (!c || find(c, vip, &service, &own))
		return -1;
	s = bpf_map_lookup_elem(&services, &service);
	if (s && (s->local & SERVICE_BY_PACKET) && ctx->protocol == IPPROTO_TCP)
		return -1;
	if (ctx->protocol == IPPROTO_UDP && answers(ctx, &service, &own))
		return -1;
	socket_key_of(&k, ctx, vip, FORWARD);
	same = find_socket(&k);
	if (same && still_there(same)) {
		*to = *same;
		return 0;
	}
	return choose_for_socket(bpf_get_netns_cookie(ctx), &k, &service, &own, to); /* counted when its first packet is seen */
}

/* connects is like to_backend, for connect(). */
static __always_inline int connects(struct bpf_sock_addr *ctx, const struct mesh_addr *vip, struct socket_peer *to)
{
	struct node *n = this_node();

	if (ctx->protocol == IPPROTO_TCP)
		return to_backend(ctx, vip, to);
	/* Connected UDP sockets are not translated. But the namespace may become known: many are of resolvers. */
	if (n && ctx->protocol == IPPROTO_UDP)
		socket_client(ctx, n);
	return -1;
}

/* asked_for returns the VIP that was replaced by `peer`, or NULL. */
static __always_inline struct socket_peer *asked_for(struct bpf_sock_addr *ctx, const struct mesh_addr *peer)
{
	struct socket_key k;

	socket_key_of(&k, ctx, peer, REVERSE);
	return find_socket(&k);
}

#endif
