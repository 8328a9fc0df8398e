// Package dataplane tests the overlay and the load balancer together on the real kernel. Nodes and containers are network namespaces. Each node's overlay and
// balancer run in a separate process, which a test may kill.
package dataplane
