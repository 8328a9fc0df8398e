package dispatcher

import (
	"sync"
	"weak"
)

// Thousands of sessions may get the same change of a network or of other nodes. It is collected and encoded once for
// all sessions that were sent the same state before. The rest of each message is encoded for its session.

// shared is a part of messages of several sessions.
type shared[T any] struct {
	value   T
	encoded func() ([]encodedField, error)
}

// sharedChanges has the changes from earlier positions of a log to its newest one, for as long as any session uses them.
type sharedChanges[T any] struct {
	to    uint64
	since map[uint64]weak.Pointer[shared[T]]
}

// everything is the position of sessions that were sent nothing yet.
const everything = ^uint64(0)

// get returns the change between two positions. It calls collect if no session has it.
func (s *sharedChanges[T]) get(from, to uint64, collect func() T) *shared[T] {
	if s.to != to || s.since == nil {
		s.to, s.since = to, map[uint64]weak.Pointer[shared[T]]{}
	}
	if known := s.since[from].Value(); known != nil {
		return known
	}
	value := collect()
	out := &shared[T]{value, sync.OnceValues(func() ([]encodedField, error) { return encodeFields(value) })}
	s.since[from] = weak.Make(out)
	return out
}
