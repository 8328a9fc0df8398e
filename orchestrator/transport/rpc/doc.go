// Package rpc carries requests and streams between nodes over the control port.
//
// The control port is one TCP port with TLS 1.3. The protocol negotiated in the handshake (ALPN)
// determines the use of a connection:
//
//	h2             requests (POST with JSON; the answer is JSON or a stream of JSON lines)
//	mesh-raft/1    a raw stream between the rafts of two managers
//	mesh-tunnel/1  a connection that a node opens so that the manager can call it
//	mesh-bulk/1    large transfers between any two nodes
//	mesh-recall/1  a manager tells a worker its new address
//
// Workers accept only the last two.
//
// A client may connect without a certificate. It can then only use routes without roles.
//
// Routes and connections for managers are open to nodes that are managers at the moment
// (Authorizer), whatever the role in their certificates. This is checked at the start, and twice
// a second while the request or connection lasts.
//
// Anyone can reach the port, so callers may use few resources before their certificate is verified, and a limited
// amount afterwards. limits.go contains all limits: for connections, streams, bodies, messages, memory and times. The
// request rate per address is not limited, because a container shares the address of its node and could cut the node
// off from its managers. Instead, handshakes take at most half of the processors (turns.go). Nodes with a certificate
// are limited individually: the server reads a limited number of bytes per second from each worker, and handlers limit
// what each node stores with a RateLimiter.
//
// Handler serves a typed request, OnLeader passes one on to the leader, and AskAll asks many peers (typed.go).
//
// Errors are transferred with their text and class (github.com/containerd/errdefs), so functions
// such as errdefs.IsNotFound work on both sides.
//
// Callers detect a dead manager within about five seconds (liveness.go).
//
//	GOROUTINE           STARTED BY    ENDS WITH
//	accept loop         Server.Serve  Serve's context, or Close
//	recheck             Server.Serve  Serve's context, or Close
//	one per connection  net/http      its connection; closed by Serve
//	other protocols     net/http      Close of the connection
package rpc
