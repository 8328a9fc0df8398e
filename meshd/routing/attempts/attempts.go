// Package attempts counts the successful and failed requests or connections at one entry point of a service. An entry point is an HTTP
// route, a port that other services call through the proxy, a published port or a virtual IP.
//
// A [Counter] also keeps counts that leave out the client with the most failures, so that one faulty client does not look like an outage.
package attempts

import (
	"net/netip"
	"sync"
)

// Result is how a request or a connection has ended.
type Result int

// The results. Those from Broken on are failures.
const (
	Succeeded  Result = iota
	Redirected        // says nothing about the service
	Rejected          // as the client's own mistake
	Broken            // by a server error or a reset
	Refused           // because nothing listens
	Silent            // without a response
)

// Counts has numbers of attempts.
type Counts struct {
	Total, Failed, Succeeded int64
	// Refused and Silent are among Failed.
	Rejected, Refused, Silent int64 `json:",omitempty"`
	// Others and OthersFailed leave out the client that has most of the recent failures.
	Others, OthersFailed int64 `json:",omitempty"`
}

// Since returns the attempts that were added to earlier counts.
func (c Counts) Since(o Counts) Counts {
	return Counts{
		c.Total - o.Total, c.Failed - o.Failed, c.Succeeded - o.Succeeded, c.Rejected - o.Rejected, c.Refused - o.Refused, c.Silent - o.Silent,
		c.Others - o.Others, c.OthersFailed - o.OthersFailed,
	}
}

// Plus returns the sum of two counts.
func (c Counts) Plus(o Counts) Counts { return c.Since(Counts{}.Since(o)) }

// maxVotes is the number of failures of other clients after which the worst one is forgotten.
const maxVotes = 8

// Counter counts attempts. The zero value is ready for concurrent use.
type Counter struct {
	mu     sync.Mutex
	counts Counts
	// worst is found by Boyer and Moore's majority vote on the failures.
	worst netip.Addr
	votes int
}

// Add counts n attempts of a client. The address is zero if it is unknown.
func (c *Counter) Add(client netip.Addr, r Result, n int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r >= Broken {
		if c.counts.Failed += n; c.votes == 0 || client == c.worst {
			c.worst, c.votes = client, min(c.votes+1, maxVotes)
		} else {
			c.votes, c.counts.OthersFailed = c.votes-1, c.counts.OthersFailed+n
		}
	}
	if c.counts.Total += n; client.IsValid() && client != c.worst && (r == Succeeded || r >= Broken) {
		c.counts.Others += n
	}
	switch r {
	case Succeeded:
		c.counts.Succeeded += n
	case Rejected:
		c.counts.Rejected += n
	case Refused:
		c.counts.Refused += n
	case Silent:
		c.counts.Silent += n
	case Redirected, Broken:
	}
}

// Read returns the counts.
func (c *Counter) Read() Counts {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.counts
}
