package dns

import (
	"sync/atomic"
	"time"

	mdns "github.com/miekg/dns"
)

// source is where an answer came from.
type source int

const (
	fromTables source = iota
	fromUpstream
	sources
)

func (s source) String() string {
	if s == fromUpstream {
		return "upstream"
	}
	return "tables"
}

// rcodes is the number of response codes in a header (RFC 1035, 4.1.1).
const rcodes = 16

// latencyBounds returns the upper bounds of the histogram's buckets.
func latencyBounds() []time.Duration {
	return []time.Duration{
		50 * time.Microsecond, 100 * time.Microsecond, 250 * time.Microsecond, time.Millisecond,
		5 * time.Millisecond, 25 * time.Millisecond, 100 * time.Millisecond, 500 * time.Millisecond, time.Second, 2 * time.Second,
	}
}

// counters holds the metrics of a server. Each counter is atomic by itself.
type counters struct {
	bounds  []time.Duration
	answers [sources][rcodes]atomic.Uint64
	// buckets has one element more than bounds, for longer times.
	buckets [sources][]atomic.Uint64
	sum     [sources]atomic.Int64
	shed    atomic.Uint64
}

func newCounters() *counters {
	c := &counters{bounds: latencyBounds()}
	for i := range c.buckets {
		c.buckets[i] = make([]atomic.Uint64, len(c.bounds)+1)
	}
	return c
}

// count records an answer that is about to be sent.
func (c *counters) count(answer []byte, s source, took time.Duration) {
	if len(answer) < headerSize {
		return
	}
	c.answers[s][answer[3]&(rcodes-1)].Add(1)
	c.sum[s].Add(int64(took))
	i := 0
	for i < len(c.bounds) && took > c.bounds[i] {
		i++
	}
	c.buckets[s][i].Add(1)
}

// AnswerCount is the number of answers with a response code.
type AnswerCount struct {
	// Source is "tables" for answers from zones and for refusals, and "upstream" for others.
	Source string
	// Rcode is the name of the response code in the IANA registry, e.g. NOERROR.
	Rcode string
	Count uint64
}

// Latency is a histogram of the time from the arrival of a query until its answer is sent.
type Latency struct {
	Source string
	Count  uint64
	Sum    time.Duration
	// Buckets maps each upper bound to the number of answers within it. The counts are
	// cumulative.
	Buckets map[time.Duration]uint64
}

// Stats holds all counters since the server was created.
type Stats struct {
	Answers []AnswerCount
	Latency []Latency
	// Shed counts the queries that were dropped because too many of the same client waited for their answer.
	Shed uint64
}

// Stats returns the counters. Response codes that never occurred are omitted. Answers of an Offload count as
// answers from the tables that took no time.
func (s *Server) Stats() Stats {
	out := Stats{Shed: s.counters.shed.Load()}
	for src := range sources {
		l := Latency{Source: src.String(), Sum: time.Duration(s.counters.sum[src].Load()), Buckets: map[time.Duration]uint64{}}
		var offloaded [rcodes]uint64
		if src == fromTables {
			offloaded = s.offloaded()
		}
		for code := range s.counters.answers[src] {
			if n := s.counters.answers[src][code].Load() + offloaded[code]; n > 0 {
				out.Answers = append(out.Answers, AnswerCount{l.Source, mdns.RcodeToString[code], n})
			}
			l.Count += offloaded[code]
		}
		for i := range s.counters.buckets[src] {
			l.Count += s.counters.buckets[src][i].Load()
			if i < len(s.counters.bounds) {
				l.Buckets[s.counters.bounds[i]] = l.Count
			}
		}
		out.Latency = append(out.Latency, l)
	}
	return out
}

// Forwarded returns the number of queries that were meant for upstreams, and how many of them have failed. Unlike Stats, it leaves out
// clients that have no upstreams or must not use them.
func (s *Server) Forwarded() (total, failed int64) {
	return s.fwd.forwarded.Load(), s.fwd.failed.Load()
}

// offloaded returns the number of answers that the Offload gave, by response code.
func (s *Server) offloaded() [rcodes]uint64 {
	o := s.offload.Load()
	if o == nil {
		return [rcodes]uint64{}
	}
	n, err := (*o).Answered()
	if err != nil {
		s.cfg.Logger.Warn("cannot count answers", "error", err)
	}
	return n
}
