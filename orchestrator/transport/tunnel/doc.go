// Package tunnel sends HTTP requests from managers to nodes: for the logs of tasks, for commands in
// containers, and for the state of the kernel.
//
// Nodes may be behind a firewall or NAT, but they connect to managers. So a manager
// invites a node: it sends its address and a random number in the node's session, which may be with
// any manager. The node connects to the control port of the inviting manager (mesh-tunnel/1, with
// both certificates), sends the number, and then handles HTTP/1.1 requests on this connection.
//
//	API on manager A ── invite ──► manager B ── session ──► node
//	                 ◄────────── connects, sends the number ─┘
//	                 ──── GET /tasks/<id>/logs ────────────► handler on the node
//
// Nodes connect only to managers, because their TLS client accepts no other certificate. Managers
// accept a connection only from the node that they invited. Idle connections are reused.
//
//	GOROUTINE                STARTED BY  ENDS WITH
//	Hub.Run: accept loop     Run         its listener, or ctx
//	Hub.Run: handshake       Run         after handshakeTimeout
//	Hub.Run: closeDownNodes  first use   the last connection
//	Node.Run: HTTP server    Run         ctx
//	Node.Run: connect        Run         after the client's timeout
package tunnel
