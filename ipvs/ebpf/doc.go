// Package ebpf is a load balancer in eBPF programs.
//
// Four programs (bpf/balance.c) are in slots of the overlay's program array. They see packets
// from containers, from other nodes, from outside, and from the node itself. Eight more
// (bpf/local.c) are attached to the cgroup root. When a socket connects, they replace a VIP by a
// backend, and 127.0.0.1 by the node's address. The programs read and write these maps:
//
//	services    VIP or published port -> ID, generation and number of slots
//	slots       (service, generation, index) -> backend, for the choice of a new connection
//	backends    (service, address, port) -> state; checked for each packet
//	published   a bit for each port; checked first for each packet of the node
//	node_addrs  addresses of published ports
//	clients     the addresses of each container of this node
//	known       network namespace -> container, learned from its first DNS query or connection
//	sockets     what a UDP socket asked for, and the backend that it got; dialled: the same for TCP
//	flows       connections; occupancy, admission and queue: their room (overlay/datapath/bpf/stage/table.h)
//	affinities  the backend to which a client returns; unproven: the same of clients that may have forged their address
//	groups      service -> the group of published ports with which it shares affinities
//	uses        numbers of connections by client and backend, for Uses
//	counters    connections, bytes and failures of each backend, per CPU
//	responses   status lines of HTTP/1 by service and client, for Responses
//	health      consecutive failures of each backend
//	suspects    failing backends, for Suspects
//	workers     the last backend that succeeded where another one fails
//
// A connection to a VIP that was translated at its socket needs no entry in flows. It has one for
// statistics, and to reset it when its backend is removed. Unconnected UDP sockets are translated for
// each datagram, and keep their backend as long as it exists. Connected UDP sockets, published ports, and
// sockets that the programs on the cgroup root do not see are translated by packets.
//
// Such a connection has two entries in flows on the node of its client, or where it entered, and one on
// its backend's node. An established connection is never evicted: a full table refuses new ones (see Config.Connections). From the
// first Set until Close, a goroutine removes what has expired.
//
// Maps and links are pinned, and the programs are referenced by the overlay's array. So the load
// balancer works without this process. The next process adopts it, compares the maps with the desired
// state, and replaces the programs one by one. The directory of the maps is named after their layout. A version
// with another layout copies the connections (migrate.go).
//
// # Limits
//
// The table in docs/like-docker.md has these for users.
//
//   - IPv6 packets with more than four extension headers are not balanced.
//   - Fragments that arrive before the first one of their packet are lost, except those of datagrams from outside with Config.Admit.
//   - A UDP socket that talks to a task both directly and through a VIP gets all answers from the VIP.
//   - Answers are ambiguous if a container connects to a task directly, and then through a VIP from the same
//     source port, with translation by packets. In the other order, the second connection gets another source port.
//   - ICMP errors do not reach a task if its node changed the connection's source port, because the same client
//     port came through two nodes at once.
package ebpf

// The 32-bit system headers come from where Debian puts them on amd64; nothing
// in them depends on the processor that the programs run on.
//
//go:generate go tool bpf2go -cc clang-14 -strip llvm-strip-14 -target bpfel -no-global-types -cflags "-O2 -g -Wall -Werror -I/usr/include/x86_64-linux-gnu" balance bpf/balance.c
//go:generate go tool bpf2go -cc clang-14 -strip llvm-strip-14 -target bpfel -no-global-types -cflags "-O2 -g -Wall -Werror -I/usr/include/x86_64-linux-gnu" local bpf/local.c
