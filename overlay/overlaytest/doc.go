// Package overlaytest helps to test the overlay. It creates namespaces, inspects the packets between nodes, and separates the
// WireGuard processes of several nodes on one machine.
package overlaytest
