// Package handover keeps connections open while a floating address is handed over to another node.
//
// Connections to published ports move to the new holder (ipvs.Mover), and so do outgoing ones. They no longer need the old holder
// afterwards. All others stay, such as those of the HTTP proxy: the new holder relays their packets, and the old one drains them.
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
// The relay makes the order of events unimportant. A connection works through the old holder until its three steps have succeeded, so also if it
// was opened during the switch, or if its task's node does not respond. The old holder resets no unknown connection, so after several
// moves the holder simply relays to all nodes that still drain.
//
// On a link, the kernel relays packets, and the old holder responds directly. A cloud routes by IP addresses and checks their sources. There, both
// directions pass through the daemons (tunnel.go).
//
// If a connection loses its node, the holder tickles the client, and its kernel resets the response (reset.go).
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
//   - No connection survives if a provider translates the address to the node's own.
//   - No other node knows the clients of a holder that loses power, so a client that only listens needs keepalives.
package handover
