package changelog

import (
	"sync"
	"weak"
)

// Delta is a part of messages of several sessions.
type Delta[T any] struct {
	Value   T
	encoded func() ([]encodedField, error)
}

// Deltas has the changes from earlier positions of a log to its newest one, for as long as any session uses them.
type Deltas[T any] struct {
	to    uint64
	since map[uint64]weak.Pointer[Delta[T]]
}

// Get returns the change between two positions. It calls collect if no session has it.
func (s *Deltas[T]) Get(from, to uint64, collect func() T) *Delta[T] {
	if s.to != to || s.since == nil {
		s.to, s.since = to, map[uint64]weak.Pointer[Delta[T]]{}
	}
	if known := s.since[from].Value(); known != nil {
		return known
	}
	value := collect()
	out := &Delta[T]{value, sync.OnceValues(func() ([]encodedField, error) { return encodeFields(value) })}
	s.since[from] = weak.Make(out)
	return out
}
