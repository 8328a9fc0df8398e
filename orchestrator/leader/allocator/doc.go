// Package allocator allocates VNIs and subnets to networks, virtual addresses and
// published ports to services, and addresses to tasks, before anything that needs
// them starts.
//
// The stored objects are the source of truth. The allocations are an index of them,
// from addresses and ports to their owners, and are rebuilt from the store by each new
// leader. An owner holds what its stored object lists. It loses an address when the
// object no longer lists it, when the task has ended, or when the object is removed.
// Only the choices of the current batch are ahead of the store, and they are rolled
// back if the batch is rejected.
//
// If an allocation is impossible because a subnet is exhausted, a port belongs to
// another service or a network does not exist, only that object is blocked. A task
// stays in the state new, and its status contains the reason. Blocked objects are
// retried when something is released or a network changes.
//
// Every task on overlay networks gets an address on the ingress network, first in its
// list, because that network carries the default route, DNS and the routing mesh. Tasks
// that only use networks of their node (host, none, bridge) get no address.
//
// Service labels can request certain virtual addresses, and stable addresses for the
// slots of a service.
package allocator
