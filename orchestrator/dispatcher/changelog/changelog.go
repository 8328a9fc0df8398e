// Package changelog lets thousands of sessions follow the same state at a low cost. A [Log] lists the keys that have
// changed since a session's position. Each [Delta] is collected and encoded once, and is shared by all sessions that
// were at the same position.
package changelog

import "container/list"

// MinChanges is the least number of changes that the owner of a Log keeps for sessions that are behind.
const MinChanges = 256

// Log records which keys changed, each at its last change. Readers keep the position up to
// which they have read, so many of them can share one log. The zero value is an empty log.
type Log[K comparable] struct {
	// position is the number of changes so far.
	position uint64
	// trimmed is the position of the newest change that Trim removed.
	trimmed uint64
	changes list.List // of change[K], oldest first
	last    map[K]*list.Element
}

type change[K comparable] struct {
	key      K
	position uint64
}

// Position returns the position after the newest change, or zero if nothing changed yet.
func (l *Log[K]) Position() uint64 { return l.position }

// Add records a change of key k.
func (l *Log[K]) Add(k K) {
	l.position++
	c := change[K]{k, l.position}
	if e := l.last[k]; e != nil {
		e.Value = c
		l.changes.MoveToBack(e)
		return
	}
	if l.last == nil {
		l.last = map[K]*list.Element{}
	}
	l.last[k] = l.changes.PushBack(c)
}

// Reaches reports whether the log has all changes after a position.
func (l *Log[K]) Reaches(position uint64) bool { return position >= l.trimmed }

// Since returns the keys that changed after a position which the log reaches, the newest change first.
func (l *Log[K]) Since(position uint64) (keys []K) {
	for e := l.changes.Back(); e != nil; e = e.Prev() {
		c := e.Value.(change[K])
		if c.position <= position {
			break
		}
		keys = append(keys, c.key)
	}
	return keys
}

// Trim removes the oldest changes until the log has at most limit keys.
func (l *Log[K]) Trim(limit int) {
	for l.changes.Len() > limit {
		c := l.changes.Remove(l.changes.Front()).(change[K])
		delete(l.last, c.key)
		l.trimmed = c.position
	}
}
