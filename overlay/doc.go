// Package overlay manages a node's overlay networks: containers on different nodes share networks that are isolated from
// each other and from the world. Packets between nodes travel through VXLAN, through WireGuard, or without encapsulation;
// see [Transport] and [Protection].
//
// The package needs root, and configures the network namespace in which the process runs. It does not ask other nodes about
// their containers: the caller tells each node where they are.
//
// # Setting up a node
//
//  1. [Choose] finds the [Driver] that the kernel supports: [DriverEBPF], or else [DriverBridge], which uses routes and
//     nftables.
//  2. [New] returns the node's [Overlay].
//  3. [Overlay.Set] applies a [State]: the other nodes, the networks, and the containers on other nodes. Call it with the
//     whole state after each change. It changes only what differs.
//  4. [Overlay.Run] retries what failed, and repairs what other programs change.
//
// # Attaching containers
//
// [Overlay.Attach] creates a veth pair, and returns the name of the container's end. Move that end into the container's
// network namespace, give it the addresses of the [Attachment], and set it up. [Overlay.Detach] removes the pair. Package
// overlay/attach does all of this for Docker Engine. An attachment's ID needs at least 12 characters. The first 12 name
// the devices, so they must be unique on the node.
//
// A container can send only from its own addresses. It reaches its node and the world only through the ingress network;
// see Network.Mesh.
//
// # Load balancing and DNS
//
// With DriverEBPF, other eBPF programs can join the path of packets. Pass [Overlay.HooksPath] to package ipvs/ebpf for
// virtual IPs and published ports, or to package dns/ebpf for cached DNS answers. The example of ipvs/ebpf sends packets
// between containers through a virtual IP.
//
// # Restarts and concurrency
//
// The kernel holds all state. It goes on forwarding packets after [Overlay.Close], and when the process dies. The next
// process with the same Config.RunDir adopts what it finds.
//
// Only Run starts goroutines, and it returns after they have ended. Set, Attach and Detach may be called concurrently.
// They run one at a time, on their callers' goroutines.
//
// # Troubleshooting
//
// [Overlay.Path] says where the kernel sends packets to an address. [Overlay.Differences] compares the kernel with a
// state, and [Overlay.Drops] counts dropped packets by reason. DESIGN.md explains how packets are forwarded, and why.
package overlay
