// Package probe finds out which packets arrive at other nodes.
//
// Direct tests frames without encapsulation, which an eBPF program sends back.
//
// A Responder tests the tunnel and WireGuard. Each node has one. It responds to the requests of known peers, and Exchange sends requests
// to theirs. Both take the way of containers' packets, but no container can send or receive them.
//
//	REQUEST                              RESPONSE
//	a small packet                       a small packet
//	TCP whose checksum the card computes a small packet
//	the largest packet of the route      such a TCP segment, and the largest packet of the route back
//	a packet of some size                a packet of that size
package probe
