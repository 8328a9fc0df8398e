// Package probe finds out which packets arrive at other nodes: frames without
// encapsulation, see Direct, packets of the tunnel, see Tunnel, and encrypted ones, see WireGuard.
//
// This package is internal to meshd. Other modules should not import it.
package probe
