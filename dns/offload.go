package dns

import (
	"encoding/binary"
	"hash/maphash"
	"net/netip"
	"time"
)

// Offload answers queries in place of the Server, before they reach its sockets. Package dns/ebpf implements it.
type Offload interface {
	// Put stores the answer to a query. From now on the Offload may answer each message that the client sends to
	// port 53 of the server's address and that differs from the query in its ID only. Put may ignore the answer.
	Put(server, client netip.Addr, query, answer []byte) error
	// Clear removes all answers. A query that arrives after Clear has returned gets none of them.
	Clear()
	// Answered returns how many queries the Offload has answered, by response code. It may be called at any time;
	// the other methods are not called concurrently.
	Answered() ([rcodes]uint64, error)
}

// Offload makes o answer repeated queries whose answer is always the same. Those are the answers from the tables,
// except lists in random order. It may be called once.
func (s *Server) Offload(o Offload) {
	s.replacing.Lock()
	defer s.replacing.Unlock()
	s.offload.Store(&o)
}

// replace makes t the current tables. No answer from earlier tables is served after it returns.
func (s *Server) replace(t *tables) {
	s.replacing.Lock()
	defer s.replacing.Unlock()
	s.tables.Store(t)
	if o := s.offload.Load(); o != nil {
		(*o).Clear()
	}
}

// share gives an answer from t to the Offload, unless t has been replaced.
func (s *Server) share(t *tables, server, client netip.Addr, query, answer []byte) {
	s.replacing.Lock()
	defer s.replacing.Unlock()
	if s.tables.Load() != t {
		return
	}
	if err := (*s.offload.Load()).Put(server, client, query, answer); err != nil {
		s.cfg.Logger.Debug("cannot hand over an answer", "client", client, "error", err)
	}
}

// repeatedWithin is the longest time between two equal queries that makes an answer worth the Offload's memory.
const repeatedWithin = time.Second

// recent remembers the last queries of clients. The low bits of a client's address select its row, so a client
// with many different queries displaces those of only a few others.
type recent struct {
	seed  maphash.Seed
	began time.Time
	rows  [64][32]recentQuery
}

type recentQuery struct {
	hash uint64
	at   time.Duration // since recent.began, or zero if the slot is free
}

func newRecent(now time.Time) *recent {
	return &recent{seed: maphash.MakeSeed(), began: now.Add(-repeatedWithin)}
}

// repeated reports whether the client has sent the same query within repeatedWithin, and remembers this one.
func (r *recent) repeated(client netip.Addr, packet []byte, now time.Time) bool {
	if !client.Is4() {
		return false
	}
	addr := client.As4()
	row, at := &r.rows[int(addr[3])%len(r.rows)], now.Sub(r.began)
	hash := maphash.Bytes(r.seed, packet[2:]) + uint64(binary.BigEndian.Uint32(addr[:]))
	oldest := &row[0]
	for i := range row {
		if last := &row[i]; last.hash == hash {
			again := at-last.at < repeatedWithin
			last.at = at
			return again
		} else if last.at < oldest.at {
			oldest = last
		}
	}
	*oldest = recentQuery{hash, at}
	return false
}
