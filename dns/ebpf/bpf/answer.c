// SPDX-License-Identifier: GPL-2.0
/*
 * Answers queries that containers repeat, in place of the resolver. The overlay's guard calls this program with
 * packets of containers to UDP port 53 on the mesh network, after it has checked their source; see hook.h.
 *
 * The program does not know the rules of DNS. It looks for the same message, byte by byte, among those that
 * the resolver has answered, and sends back the resolver's answer. All other queries go on to the resolver.
 */
#include <linux/bpf.h>
#include <linux/if_ether.h>
#include <linux/in.h>
#include <linux/ip.h>
#include <linux/udp.h>
#include <stddef.h>
#include <bpf/bpf_helpers.h>
#include <bpf/bpf_endian.h>

#include "../../../overlay/datapath/bpf/stage/next.h"

#define MORE_FRAGMENTS_OR_OFFSET 0x3fff
#define ID 2        /* bytes of a message's ID, which differs for each query */
#define SHORTEST 10 /* bytes of a message with a header only, without its ID (RFC 1035, 4.1.1) */

/* A query without its ID, and who sent it to whom. */
struct query {
	__u32 generation;
	__be32 server;
	__be32 client;
	__u16 length;
	__u8 message[90];
};

/* An answer without its ID. */
struct answer {
	__u16 length;
	__u8 message[254];
};

/*
 * Entries are never changed, and are removed some time after their generation: the kernel uses the memory of an
 * entry again at once, while a program may still be copying it.
 */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 16384);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct query);
	__type(value, struct answer);
} answers SEC(".maps");

/* Number of answers by response code. */
struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, 16);
	__type(key, __u32);
	__type(value, __u64);
} answered SEC(".maps");

/* The generation of the answers that are valid. The resolver increases it when names change. */
volatile __u32 generation;

/* The headers of a query, with the IP header aligned. */
struct headers {
	__u16 unused;
	struct ethhdr eth;
	struct iphdr ip;
	struct udphdr udp;
};

#define HEADERS (sizeof(struct headers) - offsetof(struct headers, eth))

/*
 * within reports whether a length is between SHORTEST and most. Without the barriers, the compiler makes one comparison
 * of both, from which the verifier does not learn these limits.
 */
static __always_inline int within(__u64 *length, __u64 most)
{
	asm volatile("" : "+r"(*length));
	if (*length > most)
		return 0;
	asm volatile("" : "+r"(*length));
	return *length >= SHORTEST;
}

static __always_inline struct answer *find(struct __sk_buff *skb, const struct headers *h)
{
	struct query q = { .generation = generation, .server = h->ip.daddr, .client = h->ip.saddr };
	__u64 length = (__u64)skb->len - HEADERS - ID;

	if (!within(&length, sizeof(q.message)) || bpf_skb_load_bytes(skb, HEADERS + ID, q.message, length))
		return NULL;
	q.length = length;
	return bpf_map_lookup_elem(&answers, &q);
}

/* is_plain reports whether the packet is one whole query over UDP, without IP options. */
static __always_inline int is_plain(struct __sk_buff *skb, const struct headers *h)
{
	return h->eth.h_proto == bpf_htons(ETH_P_IP) && h->ip.version == 4 && h->ip.ihl == 5 && h->ip.protocol == IPPROTO_UDP &&
	       !(h->ip.frag_off & bpf_htons(MORE_FRAGMENTS_OR_OFFSET)) && h->udp.dest == bpf_htons(53) && !skb->gso_size &&
	       bpf_ntohs(h->ip.tot_len) == skb->len - ETH_HLEN && bpf_ntohs(h->udp.len) == skb->len - ETH_HLEN - sizeof(h->ip);
}

static __always_inline __u16 checksum(const struct iphdr *ip)
{
	__u32 sum = bpf_csum_diff(0, 0, (__be32 *)ip, sizeof(*ip), 0);

	sum = (sum & 0xffff) + (sum >> 16);
	sum = (sum & 0xffff) + (sum >> 16);
	return ~sum;
}

/* turn makes the headers those of an answer with a message of length bytes. The UDP checksum remains as it was. */
static __always_inline void turn(struct headers *h, __u16 length)
{
	__u8 mac[ETH_ALEN];
	__be32 addr = h->ip.saddr;
	__be16 port = h->udp.source;

	__builtin_memcpy(mac, h->eth.h_source, ETH_ALEN);
	__builtin_memcpy(h->eth.h_source, h->eth.h_dest, ETH_ALEN);
	__builtin_memcpy(h->eth.h_dest, mac, ETH_ALEN);
	h->ip.saddr = h->ip.daddr;
	h->ip.daddr = addr;
	h->udp.source = h->udp.dest;
	h->udp.dest = port;
	h->udp.len = bpf_htons(sizeof(h->udp) + length);
	h->ip.tot_len = bpf_htons(sizeof(h->ip) + sizeof(h->udp) + length);
	h->ip.check = 0;
	h->ip.check = checksum(&h->ip);
}

/*
 * set_checksum completes the UDP checksum after a change of the length. Usually it is left to the network card, and the
 * header has the sum of the pseudo header, which contains the length. Otherwise the answer gets none, which IPv4
 * allows (RFC 768). Only the kernel knows which case it is: without BPF_F_PSEUDO_HDR, the helper changes a
 * complete checksum only, and minus itself that is zero. With BPF_F_MARK_MANGLED_0, it leaves zero as it is.
 */
static __always_inline int set_checksum(struct __sk_buff *skb, __u16 sum, __be16 from, __be16 to)
{
	const __u32 at = HEADERS - sizeof(struct udphdr) + offsetof(struct udphdr, check);

	return bpf_l4_csum_replace(skb, at, 0, sum, 0) || bpf_l4_csum_replace(skb, at, from, to, BPF_F_PSEUDO_HDR | BPF_F_MARK_MANGLED_0 | 2);
}

static __always_inline int send_back(struct __sk_buff *skb, struct headers *h, const struct answer *a)
{
	__be16 asked = h->udp.len;
	__u64 length = a->length;

	if (!within(&length, sizeof(a->message)))
		return TC_ACT_SHOT;
	turn(h, ID + length);
	if (bpf_skb_change_tail(skb, HEADERS + ID + length, 0) || bpf_skb_store_bytes(skb, 0, &h->eth, HEADERS, 0) ||
	    bpf_skb_store_bytes(skb, HEADERS + ID, a->message, length, 0) || set_checksum(skb, h->udp.check, asked, h->udp.len))
		return TC_ACT_SHOT;
	bpf_skb_change_type(skb, PACKET_HOST); /* before 6.15 it keeps the type that it had on the node's end */
	return bpf_redirect_peer(skb->ifindex, 0);
}

SEC("tc")
int answer_query(struct __sk_buff *skb)
{
	struct headers h = {};
	struct answer *a = NULL;

	if (!bpf_skb_load_bytes(skb, 0, &h.eth, HEADERS) && is_plain(skb, &h))
		a = find(skb, &h);
	if (a) {
		__u32 code = a->message[1] & 0xf;
		__u64 *count = bpf_map_lookup_elem(&answered, &code);

		if (count)
			(*count)++;
		return send_back(skb, &h, a);
	}
	return next_stage(skb, MESH_QUERIES);
}

char _license[] SEC("license") = "GPL";
