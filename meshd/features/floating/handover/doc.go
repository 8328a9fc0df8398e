// Package handover keeps connections open while a floating IP moves from one node, the old holder, to another. Each node runs a [Carrier].
//
// Connections to published ports move to the new holder (ipvs.Mover), and so do outgoing connections. They no longer need the old holder
// afterwards. All other connections stay, such as those of the HTTP proxy. The new holder relays their packets, and the old holder drains
// them. The nodes exchange these requests (message.go):
//
//	new holder                      old holder                         node of a task
//	Prepare: pull               ->  a round:  share                ->  accepts packets through both
//	  knows the UDP flows       <-            adopt
//	  relays unknown packets    <-            stay
//	Take, and announces             Release
//	                                rounds:   share, adopt, follow ->  responds through the new holder
//	  relays what is listed     <-            stay
//	  resets unknown packets    <-  leave
//
// Because of the relay, the order of events does not matter. A connection works through the old holder until share, adopt and follow have
// all succeeded for it. So it also survives if it was opened during the move, or if its task's node does not respond. The old holder resets
// no unknown connection, so after several moves the current holder simply relays to all nodes that still drain.
//
// If both holders are on the same link, the kernel relays the packets, and the old holder responds directly. A cloud network routes by IP
// address and checks source addresses, so there both directions pass through the daemons (tunnel.go).
//
// If a connection loses its node, the holder sends a TCP probe to the client. The holder's kernel answers the client's response with a
// reset (reset.go).
//
//	GOROUTINE          OWNS                                ENDS WITH
//	run                expiry, repairs                     its ctx
//	drain              the rounds of one address           the drain, or run
//	watch              the probes of a former holder       its relay, or run
//	abandon            the connections of a lost address   the next holder, or run
//	tunnel, its pipes  the device, a request to each node  the last such move, or run
//
// # Limits
//
//   - Connections that one of the two holders has opened itself may break, and a UDP flow may lose a datagram.
//   - No connection survives if a provider translates the floating IP to the node's own address.
//   - If a holder loses power, no other node knows its clients. A client that only listens needs keepalives to notice that.
package handover
