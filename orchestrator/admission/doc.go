// Package admission controls cluster membership. It creates a cluster, lets machines join with a
// token, renews certificates, makes managers voters in raft, and handles nodes that leave.
//
// Every manager handles these requests (Server). It reads tokens and roles after a barrier, so
// that a manager that lags behind does not accept a token that was just rotated. A machine joins
// as follows:
//
//	machine                                manager
//	  TLS without certificate; compares the root's digest with its token
//	  /v1/join  token, CSR  ------------>  compares the secret, stores the Node,
//	            ID, certificate, root <--  signs
//	  (managers only) opens its port and its raft, then with its certificate:
//	  /v1/raft/join  address ----------->  the leader dials back, adds the voter
//
// Anyone can call /v1/join, and /v1/renew without a certificate. A request from an unknown caller
// costs a barrier and a log line, so these are limited per address and in total (ratelimit.go).
// Callers with a valid token and known nodes are not affected.
//
// The node ID is derived from the node's first key. So a join that is repeated because the answer
// was lost does not create a second node.
//
// With [Locate], a node asks a manager from which address its requests arrive, and at which address
// the manager can reach it. The node must interpret the reply itself, because only it knows the
// addresses of its machine.
//
// The leader also runs control loops that end with its term. [Roles] removes demoted managers from
// raft, [GossipKeys] rotates the gossip encryption keys, [Encryption] rotates the WireGuard keys,
// and [Roots] completes the rotation of the root certificate.
package admission
