// Package overlay manages a node's overlay networks: containers on different
// nodes share networks that are isolated from each other and from the world.
//
// One VXLAN device in external mode carries all networks of a node. Every
// container's interface is one end of a veth pair. An eBPF program on the other
// end, in the node's namespace, checks the packet's source, calls the load
// balancer (package ipvs, joined through a program array, see HooksPath), and
// forwards the packet to another container, to another node, or, on the mesh
// network only, to the node's own network stack and the world. There is no
// bridge, namespace, forwarding database or neighbour table per network: one map
// says which node has which address.
//
// That is DriverEBPF. If the kernel refuses eBPF, DriverBridge does the same with
// routes to the same tunnel device and with nftables; see DESIGN.md.
//
// The desired state is in state.go. want.go says which objects in the kernel it
// requires, and package object reads, compares and changes them.
// overlay.go applies the difference, and run.go retries and repairs. Each kernel
// interface has one package: link (netlink), datapath (eBPF), nft (nftables) and
// wireguard. Package attach lets Docker Engine attach containers.
//
// The kernel holds all state. Maps, programs and links are pinned below
// Config.RunDir, and an interface's alias stores its Attachment. When the process
// dies packets are still forwarded, and the next process adopts what it finds.
//
// Only Run starts goroutines, and it returns after they have ended. Set, Attach
// and Detach run on their callers' goroutines and are serialised by Overlay.mu.
package overlay
