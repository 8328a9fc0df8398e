// Package overlaytest helps to test the overlay. It creates namespaces, inspects the packets between nodes, and separates the
// WireGuard processes of several nodes on one machine.
//
// This package is internal to meshd. Other modules should not import it.
package overlaytest
