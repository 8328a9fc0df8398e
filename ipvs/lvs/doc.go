// Package lvs balances virtual IPs (VIPs) with IPVS (Linux Virtual Server), the load balancer of the kernel, inside each
// container's network namespace. It needs root, and [Supported] checks that the kernel has IPVS.
//
// Backends see the client's address, packets take no additional hop, and a container sees only the VIPs of its own
// networks. In return, each container's namespace holds all services of its networks, about 1 KB for each backend, and
// each change is made in all of them.
//
// # Balancing connections
//
// [New] needs a function that opens the namespace of a container. Here, node is the node's overlay:
//
//	inside, err := lvs.New(lvs.Config{
//		Namespace: func(a ipvs.ClientAddr) (*os.File, error) {
//			return node.Namespace(a.VNI, a.Addr)
//		},
//	})
//
// [Balancer.Set] writes the VIPs of an [ipvs.State] into the containers that its Clients list. [Balancer.Run] does so for
// those that start later.
//
// Some packets leave the container with a VIP as their destination: pings, connections that began before IPVS was set
// up, and connections without a backend. Use [ipvs.Layers] to add a balancer on the node, which balances or refuses them.
//
// IPVS works without this process, and the next one reads the state from the kernel. [Balancer.Remove] removes it from
// the containers.
//
// # Limits
//
//   - Published ports are not balanced by this package.
//   - Failing backends are not detected, so none is ejected.
//   - Without a backend, sending a datagram fails with "not permitted" (EPERM).
//   - Maglev's choice differs between containers.
//   - UDP flows keep their backend until it is removed or unreachable, or for five minutes without a packet.
//   - With affinity, UDP shares the IPVS service of TCP. Its flows then keep an unreachable backend until that is removed.
//   - The kernel forgets TCP connections after 20 days without a packet.
package lvs
