// Package multicast delivers the multicast and broadcast of containers to the other containers of their network.
//
// A process on each node, the relay, takes a copy of these packets from the containers' interfaces. It checks their source, their rate
// and network policy, and sends them to the node's other containers and once to each other node of the network. The relay outlives meshd,
// which controls it with a Client. overlay/DESIGN.md has the reasons.
//
// The source must be the container's own address, so DHCP does not work. Neither does OSPFv3, because a link-local source is replaced by that
// address. A container loses the packets that exceed its MTU.
package multicast
