// Package server keeps the HTTP proxies' storage in the cluster's replicated state: certificates, their keys, ACME accounts and
// challenge responses. It also provides locks. All proxies see the same content, so any node can serve any host.
//
//	proxy (package storage) ─unix socket─► Relay in meshd ─control port─► Server on a manager ─► Locks on the leader
//
// Each proxy has a replica of all files. A manager sends a full listing and then streams each change, so that a new certificate
// reaches 1,000 nodes within a second. Reads and waits for a change need no requests.
//
// Locks live in the leader's memory, and holders renew their leases. A new leader grants no locks until its predecessor's leases
// have expired, but it accepts renewals of them.
package server
