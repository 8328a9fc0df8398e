package rpc

import (
	"time"

	"github.com/meshd/meshd/certs"
)

// Limits of the control port. They are chosen for a cluster of 1,000 nodes with three managers.

// Limits before the caller's certificate is verified.
const (
	// handshakeTimeout limits the TLS handshake on both sides. A handshake takes two round trips
	// and some milliseconds of CPU time. A manager that restarts gets them from all nodes at
	// once.
	handshakeTimeout = 10 * time.Second
	// maxHandshakeBytes is the maximum size of the caller's part of the handshake. A node sends 3
	// KiB, or up to 12 KiB with long certificate chains of an external CA.
	maxHandshakeBytes = 32 << 10
	// maxAnonymousBytes is what a caller without a certificate may send on one connection after
	// the handshake. A join request has about 4 KiB.
	maxAnonymousBytes = 256 << 10
	// anonymousTimeout limits a request without a certificate. A join takes less than a second
	// with a leader, and up to 30 seconds without a leader and with a slow external CA.
	anonymousTimeout = time.Minute
	// anonymousIdle is the idle timeout of a connection without a certificate.
	anonymousIdle = 10 * time.Second
)

// Limits for concurrent connections.
const (
	// All nodes of a large cluster may reconnect at once, and may share one address behind NAT.
	maxHandshakes, maxHandshakesPerSource = 2048, 1024
	// handshakeGrace and anonymousGrace are how long a connection is protected from being
	// replaced by a new one.
	handshakeGrace, anonymousGrace = 2 * time.Second, 5 * time.Second
	// Raft uses up to five connections per peer. It takes 11 seconds to detect broken ones.
	maxRaftConns = 32
	// A tunnel carries one request at a time: the logs of a task or a command.
	maxTunnels = 1024
	// A bulk connection carries one transfer at a time. On a manager, those that it relays count, too.
	maxBulkConns = 128
	// A restored manager makes one call at a time.
	maxReconnects = 8
)

// Limits for data from managers. Callers have no lower ones, because managers are trusted.
const (
	// maxBody is the maximum size of an answer, and of a manager's request.
	maxBody = 4 << 20
	// MaxRequest is the maximum size of a node's request in bytes.
	MaxRequest = maxBody
	// MaxMessage is the maximum size of a message in a manager's stream. The largest ones contain
	// all networks or all tasks of a large cluster for one node.
	MaxMessage = 256 << 20
	// sendPart is the size of the parts in which a message is sent.
	sendPart = 1 << 20
	// maxErrorText is the maximum length of an error's text in characters. maxErrorBody is the
	// maximum size of the JSON in bytes, which may need six for a character.
	maxErrorText, maxErrorBody = 32 << 10, 256 << 10
	// sendTimeout is how long the receiver of a stream may accept no data.
	sendTimeout = 10 * time.Second
)

// maxElements is the maximum number of elements in the lists and maps of a node's request. The
// largest report has about 10 for each of 5,000 containers, with their networks, addresses and
// ports.
const maxElements = 128 << 10

const (
	// elementSize is the approximate memory for a decoded element in bytes.
	elementSize = 128
	// workerMemory is the memory budget for the concurrent requests of a worker, in bytes. It is
	// enough for the largest request and some others.
	workerMemory = maxBody + maxElements*elementSize + 4<<20
)

const (
	// workerBytes is the number of bytes per second that the server reads from a worker on all
	// its connections for requests, after an initial workerBurst. Decoding that many takes up to
	// a seventh of a CPU core. A node that reports 5,000 containers sends 2 MiB within some
	// seconds.
	workerBytes, workerBurst = 4 << 20, maxBody
	// messageCost is added to the size of each request and stream message.
	messageCost = 1 << 10
)

// callLimits are the limits for callers with one role.
type callLimits struct {
	// conns is the number of connections per caller, and total the number for all callers. Zero
	// means no limit. A connection that is older than grace may be replaced by a new one. A grace
	// of zero disables that.
	conns, total int
	grace        time.Duration
	// streams is the number of concurrent requests per connection.
	streams int
	// window is the number of bytes on one connection that may arrive before they are read.
	window int
	// frame is the maximum size of an HTTP/2 frame in bytes. The server allocates that much as soon as a frame begins. Zero means
	// 1 MiB.
	frame int
	// body is the maximum size of a request. It has to arrive within bodyTime.
	body     int64
	bodyTime time.Duration
	// memory limits the concurrent requests of one caller on all its connections: their texts,
	// and elementSize for each element of a list or map. Requests above the limit fail with
	// errdefs.ErrUnavailable, and callers retry. Zero means no limit.
	memory int64
	// elements is the maximum number of elements in all lists and maps of a request or stream
	// message. Zero means no limit.
	elements int
	// message is the maximum size of a message in a stream from the caller. Each open stream
	// reserves that much of the memory above.
	message int
}

// limitsFor returns the limits for callers with a role. Callers without a certificate have an
// empty role.
func limitsFor(r certs.Role) callLimits {
	switch r {
	case certs.RoleManager:
		return callLimits{
			// Clients open another connection if one has too many streams. Managers forward
			// requests of nodes, so a manager may have more of them than several nodes together.
			conns: 128, streams: 250, window: 1 << 20,
			// A forwarded proposal, for example for a config, contains up to store.MaxBatch bytes
			// in base64.
			body: maxBody, bodyTime: 30 * time.Second, memory: 64 << 20, elements: maxElements, message: 1 << 20,
		}
	case certs.RoleWorker:
		return callLimits{
			// A node sends a request for each task that it stops, for up to two seconds. 2,000 at
			// a time need 8 connections.
			conns: 16, streams: 250, window: 1 << 20,
			// The largest report lists the containers that were attached to networks manually: 2
			// MiB for 5,000 of them.
			body: maxBody, bodyTime: 30 * time.Second, memory: workerMemory, elements: maxElements,
			// An acknowledgement has 50 bytes for each network of the node.
			message: 1 << 20,
		}
	}
	return callLimits{
		// Machines that join at the same time may share an address, and so may nodes with expired
		// certificates.
		conns: 128, total: 1024, grace: anonymousGrace, streams: 4, window: 64 << 10, frame: 16 << 10,
		// A machine sends its description when it joins: up to 48 KiB with labels and plugins of
		// its engine. The limit of elements allows about 5,500 of the shortest labels.
		body: 64 << 10, bodyTime: 10 * time.Second, elements: 6 << 10, message: 64 << 10,
	}
}
