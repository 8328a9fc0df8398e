// Package nft manages the overlay's nftables rules. Its main table, named meshd, exists once per IP version.
// It masquerades what containers send beyond the node, drops connections from there to containers' addresses,
// and redirects containers' DNS queries to the node's resolver. Other tables have one purpose each: see
// PutAdmit, PutTunnel, PutOpen, PutNodePorts, PutTransit and PutOutput.
//
// This package is internal to meshd. Other modules should not import it.
//
// In the tables of other programs it changes only rules of its own, see PutAccept and PutOpening.
//
// On nodes without eBPF, EdgeTable isolates networks, see edge.go, and PolicyFilter enforces network policy.
package nft
