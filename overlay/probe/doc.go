// Package probe finds out which packets arrive at other nodes: frames without
// encapsulation, see Direct, and packets of the tunnel, see Tunnel.
//
// This package is internal to meshd. Other modules should not import it.
package probe
