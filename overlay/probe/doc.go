// Package probe tests the connectivity between nodes. It finds out which kinds and sizes of packets arrive.
//
// [Direct] tests whether frames arrive without encapsulation. An eBPF program on the peer sends them back.
//
// Each node has a [Responder], which tests the VXLAN tunnel and WireGuard. It responds to the requests of known peers,
// and [Responder.Exchange] sends requests to them. Requests and responses take the same path as the packets of
// containers, but no container can send or receive them.
//
//	REQUEST                              RESPONSE
//	a small packet                       a small packet
//	TCP whose checksum the card computes a small packet
//	the largest packet of the route      such a TCP segment, and the largest packet of the route back
//	a packet of some size                a packet of that size
package probe
