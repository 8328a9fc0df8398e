// Package bulk carries large transfers between any two nodes, as HTTP/1.1 with the certificates of both.
//
// Each running request has a TCP connection of its own to the other node's control port (mesh-bulk/1), so it never
// delays raft or sessions in a shared socket. The sender keeps the queues of a shared link short (window.go).
//
// A firewall or NAT may block that connection, or another program may have the port. Every node reaches the managers,
// though. So if the direct attempt fails or is slow, a manager relays the connection through a tunnel. The manager can
// read the relayed data, and tells the receiver who the caller is.
//
//	direct   A ── connect to B ──────────────────────────────────────► B
//	relayed  A ── connect to B ──► manager ── tunnel: this is from A ──► B
//
// Connections are closed when the other node is removed or goes down. There are no limits for the time or size of a
// transfer. Callers and handlers must bound what they accept, and handlers decide what each Caller may do.
//
//	GOROUTINE            STARTED BY  ENDS WITH
//	accept loop          Run         ctx
//	handlers, relays     net/http    its connection; closed by Run
//	attempts to connect  RoundTrip   the first success, or a timeout
package bulk
