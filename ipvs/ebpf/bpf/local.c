// SPDX-License-Identifier: GPL-2.0
/*
 * Translation at sockets: VIPs for containers (socket.h), and published ports on 127.0.0.1 for processes
 * of the node. When such a process connects to 127.0.0.1, it gets a connection to the node's own
 * address, where balance_local sees its packets. It still sees 127.0.0.1 as its peer. A UDP socket
 * that connected before the port was published keeps its loopback address, and balance_local translates its packets. It also does so
 * for sendto(), since only connection tracking can tell a request from a response to a socket with such a port.
 *
 * The programs are attached to the cgroup root, so they see all sockets of the machine. They change only those
 * in the node's network namespace, and those of its containers. So containers keep their own loopback
 * addresses, and several nodes can run on one machine.
 *
 * Other loopback addresses, such as the 127.0.1.1 of Debian's host name, are replaced too, unless a process listens there.
 *
 * ::1 is replaced by the node's IPv6 address, or by its IPv4 address if it has none or the port is published for
 * IPv4 only. The latter is not possible for sendto() on unconnected sockets, where the kernel allows no change
 * of the IP version, nor for IPV6_V6ONLY sockets.
 */
#include <linux/bpf.h>
#include <linux/in.h>
#include <bpf/bpf_helpers.h>
#include <bpf/bpf_endian.h>

#include "socket.h"

#define ALLOW 1

/* asm-generic/socket.h */
#define SOL_SOCKET 1
#define SO_PRIORITY 12

struct led_key {
	__u64 socket; /* cookie */
	__be16 port;
	__u16 pad[3];
};

/* The loopback addresses that UDP sockets have sent to. A socket carries that of its first port itself, see dialled. */
struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, 1024);
	__type(key, struct led_key);
	__type(value, struct mesh_addr);
	PINNED;
} led SEC(".maps");

static __always_inline struct led_key key_of(struct bpf_sock_addr *ctx)
{
	struct led_key k = { .socket = bpf_get_socket_cookie(ctx), .port = (__be16)ctx->user_port };

	return k;
}

static __always_inline int is_ours(struct bpf_sock_addr *ctx, const struct node *n)
{
	return n && bpf_get_netns_cookie(ctx) == n->netns;
}

/* on_loopback reports whether a port is published for processes of the node that use a loopback address. */
static __always_inline int on_loopback(struct bpf_sock_addr *ctx, const struct node *n, const struct mesh_addr *loopback, int v6)
{
	struct service_key k = { .vni = n->mesh_vni, .port = (__be16)ctx->user_port, .proto = ctx->protocol };

	if (v6)
		__builtin_memset(&k.addr, 0xff, sizeof(k.addr));
	if (bpf_map_lookup_elem(&services, &k))
		return 1;
	k.addr = *loopback;
	return bpf_map_lookup_elem(&services, &k) != NULL;
}

/* is_node_port reports whether the socket is of the node, and the port is published. */
static __always_inline int is_node_port(struct bpf_sock_addr *ctx, const struct node *n)
{
	return is_published((__be16)ctx->user_port, ctx->protocol) && is_ours(ctx, n);
}

static __always_inline void note_asked(struct bpf_sock_addr *ctx, const struct mesh_addr *asked)
{
	struct dialled *d = dialled_by(ctx, BPF_SK_STORAGE_GET_F_CREATE);
	struct led_key k = key_of(ctx);

	if (d && (!d->port || d->port == k.port)) {
		d->asked.addr = *asked;
		d->port = k.port;
	} else {
		bpf_map_update_elem(&led, &k, asked, BPF_ANY);
	}
}

static __always_inline int is_loopback4(const struct mesh_addr *a)
{
	return is_v4(a) && bpf_ntohl(a->w[3]) >> 24 == 127;
}

/* has_listener reports whether a process would get what the socket sends to an IPv4 address, as systemd-resolved does at 127.0.0.53. */
static __always_inline int has_listener(struct bpf_sock_addr *ctx, __be32 addr)
{
	struct bpf_sock_tuple to = { .ipv4 = { .daddr = addr, .dport = (__be16)ctx->user_port } };
	struct bpf_sock *sk;

	if (ctx->protocol == IPPROTO_TCP)
		sk = bpf_sk_lookup_tcp(ctx, &to, sizeof(to.ipv4), BPF_F_CURRENT_NETNS, 0);
	else
		sk = bpf_sk_lookup_udp(ctx, &to, sizeof(to.ipv4), BPF_F_CURRENT_NETNS, 0);
	if (!sk)
		return 0;
	bpf_sk_release(sk);
	return 1;
}

/* loopback_target returns the IPv4 address that replaces a loopback address, or zero if it stays. */
static __always_inline __be32 loopback_target(struct bpf_sock_addr *ctx, const struct mesh_addr *asked)
{
	struct mesh_addr loopback = is_v4(asked) ? *asked : v4_mapped(LOOPBACK4);
	struct node *n = this_node();

	if (!is_node_port(ctx, n) || !n->addr4 || !on_loopback(ctx, n, &loopback, 0))
		return 0;
	if (loopback.w[3] != LOOPBACK4 && has_listener(ctx, loopback.w[3]))
		return 0;
	note_asked(ctx, asked);
	return n->addr4;
}

/* asked_loopback returns the loopback address that was replaced by `peer`, or NULL. */
static __always_inline struct mesh_addr *asked_loopback(struct bpf_sock_addr *ctx, const struct mesh_addr *peer)
{
	struct node *n = this_node();
	struct dialled *d;
	struct led_key k;

	if (!is_node_port(ctx, n) || !(is_v4(peer) ? peer->w[3] == n->addr4 : same_addr(peer, &n->addr6)))
		return NULL;
	k = key_of(ctx);
	d = dialled_by(ctx, 0);
	return d && d->port == k.port ? &d->asked.addr : bpf_map_lookup_elem(&led, &k);
}

static __always_inline struct mesh_addr addr4_of(struct bpf_sock_addr *ctx)
{
	return v4_mapped(ctx->user_ip4);
}

static __always_inline struct mesh_addr addr6_of(struct bpf_sock_addr *ctx)
{
	struct mesh_addr a;

	a.w[0] = ctx->user_ip6[0];
	a.w[1] = ctx->user_ip6[1];
	a.w[2] = ctx->user_ip6[2];
	a.w[3] = ctx->user_ip6[3];
	return a;
}

static __always_inline void set_peer4(struct bpf_sock_addr *ctx, const struct socket_peer *p)
{
	ctx->user_ip4 = p->addr.w[3];
	ctx->user_port = p->port;
}

static __always_inline void set_addr6(struct bpf_sock_addr *ctx, const struct mesh_addr *a)
{
	ctx->user_ip6[0] = a->w[0];
	ctx->user_ip6[1] = a->w[1];
	ctx->user_ip6[2] = a->w[2];
	ctx->user_ip6[3] = a->w[3];
}

static __always_inline void set_peer6(struct bpf_sock_addr *ctx, const struct socket_peer *p)
{
	set_addr6(ctx, &p->addr);
	ctx->user_port = p->port;
}

/*
 * keep_destination marks a connection to a published port that will take it. Rules of other programs, such as
 * Docker's for the same port, would lead it elsewhere before balance_local sees it; see overlay/nft/firewall/admit.go.
 */
static __always_inline void keep_destination(struct bpf_sock_addr *ctx, const struct mesh_addr *to)
{
	struct mesh_addr loopback = is_v4(to) ? v4_mapped(LOOPBACK4) : LOOPBACK6;
	struct node *n = this_node();
	struct service_key k = {};
	struct service *service;
	int priority = FROM_NODE;

	if (!is_node_port(ctx, n) || !(n->flags & NODE_ADMIT) || !bpf_map_lookup_elem(&node_addrs, to))
		return;
	k.vni = n->mesh_vni;
	k.port = (__be16)ctx->user_port;
	k.proto = ctx->protocol;
	k.addr = *to;
	service = bpf_map_lookup_elem(&services, &k);
	if (!service) {
		k.addr = loopback;
		service = bpf_map_lookup_elem(&services, &k);
	}
	if (!service) {
		__builtin_memset(&k.addr, is_v4(to) ? 0 : 0xff, sizeof(k.addr));
		service = bpf_map_lookup_elem(&services, &k);
	}
	if (takes_connections(service))
		bpf_setsockopt(ctx, SOL_SOCKET, SO_PRIORITY, &priority, sizeof(priority));
}

static __always_inline int lead4(struct bpf_sock_addr *ctx)
{
	struct mesh_addr want = addr4_of(ctx);
	__be32 to = loopback_target(ctx, &want);

	if (to)
		ctx->user_ip4 = to;
	return ALLOW;
}

static __always_inline int back4(struct bpf_sock_addr *ctx)
{
	struct mesh_addr peer = addr4_of(ctx);
	struct mesh_addr *a = asked_loopback(ctx, &peer);
	struct socket_peer *p;

	/* An IPv6 socket that connected to ::1 gets 127.0.0.1: this program can only return IPv4 addresses. */
	if (a) {
		ctx->user_ip4 = is_v4(a) ? a->w[3] : LOOPBACK4;
		return ALLOW;
	}
	p = asked_for(ctx, &peer);
	if (p)
		set_peer4(ctx, p);
	return ALLOW;
}

static __always_inline int is_loopback6(const struct mesh_addr *a)
{
	return a->w[0] == 0 && a->w[1] == 0 && a->w[2] == 0 && a->w[3] == bpf_htonl(1);
}

/* to_addr6 replaces ::1 by the node's IPv6 address. It returns non-zero if the address stays. */
static __always_inline int to_addr6(struct bpf_sock_addr *ctx, const struct mesh_addr *want)
{
	struct node *n = this_node();

	if (!is_node_port(ctx, n) || is_zero(&n->addr6) || !on_loopback(ctx, n, want, 1))
		return -1;
	note_asked(ctx, want);
	set_addr6(ctx, &n->addr6);
	return 0;
}

static __always_inline int lead6(struct bpf_sock_addr *ctx, const struct mesh_addr *want)
{
	__be32 to;

	if (is_loopback6(want) && !to_addr6(ctx, want))
		return ALLOW;
	to = loopback_target(ctx, want);
	if (!to)
		return ALLOW;
	ctx->user_ip6[2] = MESH_V4_PREFIX;
	ctx->user_ip6[3] = to;
	return ALLOW;
}

static __always_inline int back6(struct bpf_sock_addr *ctx)
{
	struct mesh_addr peer = addr6_of(ctx);
	struct mesh_addr *a = asked_loopback(ctx, &peer);
	struct socket_peer *p;

	if (a) {
		set_addr6(ctx, a);
		return ALLOW;
	}
	p = asked_for(ctx, &peer);
	if (p)
		set_peer6(ctx, p);
	return ALLOW;
}

SEC("cgroup/connect4")
int local_connect4(struct bpf_sock_addr *ctx)
{
	struct mesh_addr want = addr4_of(ctx);
	struct socket_peer to;

	if (is_loopback4(&want))
		lead4(ctx);
	else if (!connects(ctx, &want, &to))
		set_peer4(ctx, &to);
	want = addr4_of(ctx);
	keep_destination(ctx, &want);
	return ALLOW;
}

SEC("cgroup/sendmsg4")
int local_sendmsg4(struct bpf_sock_addr *ctx)
{
	struct mesh_addr want = addr4_of(ctx);
	struct socket_peer to;

	if (is_loopback4(&want))
		return want.w[3] == LOOPBACK4 ? ALLOW : lead4(ctx);
	if (!to_backend(ctx, &want, &to))
		set_peer4(ctx, &to);
	return ALLOW;
}

SEC("cgroup/recvmsg4")
int local_recvmsg4(struct bpf_sock_addr *ctx)
{
	return back4(ctx);
}

SEC("cgroup/getpeername4")
int local_getpeername4(struct bpf_sock_addr *ctx)
{
	return back4(ctx);
}

SEC("cgroup/connect6")
int local_connect6(struct bpf_sock_addr *ctx)
{
	struct mesh_addr want = addr6_of(ctx);
	struct socket_peer to;

	if (is_loopback4(&want) || is_loopback6(&want))
		lead6(ctx, &want);
	else if (!connects(ctx, &want, &to))
		set_peer6(ctx, &to);
	want = addr6_of(ctx);
	keep_destination(ctx, &want);
	return ALLOW;
}

SEC("cgroup/sendmsg6")
int local_sendmsg6(struct bpf_sock_addr *ctx)
{
	struct mesh_addr want = addr6_of(ctx);
	struct socket_peer to;

	if (!is_loopback6(&want) && !to_backend(ctx, &want, &to))
		set_peer6(ctx, &to);
	return ALLOW;
}

SEC("cgroup/recvmsg6")
int local_recvmsg6(struct bpf_sock_addr *ctx)
{
	return back6(ctx);
}

SEC("cgroup/getpeername6")
int local_getpeername6(struct bpf_sock_addr *ctx)
{
	return back6(ctx);
}

char _license[] SEC("license") = "GPL";
