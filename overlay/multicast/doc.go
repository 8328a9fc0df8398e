// Package multicast delivers the multicast and broadcast packets of a container to the other containers on its network.
//
// A relay process on each node copies these packets from the containers' interfaces. It checks their source address,
// their rate and the network policy. It then sends them to the node's other containers, and once to each other node of
// the network. meshd controls the relay with a [Client], and the relay keeps running when meshd stops.
// overlay/DESIGN.md explains the design.
//
// # Limits
//
//   - The source must be the container's own address, so DHCP does not work.
//   - The relay replaces a link-local source with the container's address, so OSPFv3 does not work.
//   - A container does not receive packets that exceed its MTU.
package multicast
