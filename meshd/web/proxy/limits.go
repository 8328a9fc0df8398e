package proxy

import "time"

// Limits on clients. docs/limits.md lists them, with those of the packages below.
const (
	// headerTime is how long a client may take to send the headers of a request.
	headerTime = 10 * time.Second
	// idleTime is how long a keep-alive connection may be idle. Browsers close theirs after one to five minutes.
	idleTime = 120 * time.Second
	// pingTime is the interval of pings on a silent HTTP/3 connection, which would otherwise time out with its open streams.
	pingTime = 15 * time.Second
	// stallTime is how long a client may stall while it sends a request body or reads a response.
	stallTime = 60 * time.Second
	// streamTime is the write deadline of an HTTP/2 stream, counted from the last check by stallWatch. It leaves at least
	// stallTime for the end of a response.
	streamTime = 2 * stallTime
	// maxHeader is the maximum size of a request's headers. A single cookie may be 4 KiB.
	maxHeader = 64 << 10
	// maxStreams limits concurrent requests on one HTTP/2 or HTTP/3 connection.
	maxStreams = 250
	// maxFrame is the maximum size of an HTTP/2 frame. The server allocates a whole frame even if the client sends only part of it.
	maxFrame = 16 << 10
	// maxWaiting is how many requests of a route may wait for a task.
	maxWaiting = 1000
)
