// Package lvs balances VIPs with IPVS (Linux Virtual Server), the load balancer of the kernel, inside each container's network namespace.
//
// A connection from a container to a VIP passes these hooks in its namespace:
//
//	output, priority mangle    a rule of our nftables table marks the packet, by a map of VIPs to marks
//	output, after dstnat       the IPVS service of that mark chooses a backend and rewrites the destination
//	output, after IPVS         a rule of our table repeats routing if IPVS chose this container itself
//
// IPVS restores the VIP in answers. Packets that still have a VIP as their destination leave the container, and are balanced on the node
// ([ipvs.Layers]): connections that began before IPVS was set up, pings, and connections without a backend, which the node refuses.
// Services use marks because a VIP covers all ports, which IPVS supports for marks only. TCP and UDP have a service each: UDP flows leave an
// unreachable backend at once, and TCP connections do not.
//
// Backends see the client's address, packets take no additional hop, and a container sees only the VIPs of its own networks. In return,
// each container's namespace holds all services of its networks, about 1 KB for each backend, and each change is made in all of them. Connections
// are counted for each container by itself. So the order of backends differs between containers. Otherwise, all first connections would go to the same backend.
//
// IPVS works without this process, and the next one reads the state from the kernel. A namespace is opened for each change and closed
// again, since an open one would keep the namespace and its interfaces alive after its container has ended.
//
// # Limits
//
//   - Published ports are not balanced by this package.
//   - Failing backends are not detected, so none is ejected.
//   - Without a backend, sending a datagram fails with "not permitted" (EPERM).
//   - Maglev's choice differs between containers.
//   - UDP flows keep their backend until it is removed or unreachable, or for five minutes without a packet.
//   - With affinity, UDP uses the service for TCP. Its flows then keep an unreachable backend until that is removed.
//   - The kernel forgets TCP connections after 20 days without a packet.
package lvs
