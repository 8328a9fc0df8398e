// Package dataplane tests the overlay and the load balancer together on the real kernel. Nodes and containers are network namespaces. Each node's overlay and
// balancer run in a separate process, which a test may kill.
//
// A wrong checksum in any namespace fails a test, and so does a lost SYN. TestMachines puts the nodes into virtual machines, with other
// kernels, network cards and processors.
package dataplane
