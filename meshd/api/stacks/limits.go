package stacks

import (
	"cmp"
	"net/http"
	"net/http/httputil"
	"slices"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/fault"
)

const (
	// maxSessions limits the sessions of a manager. A read begins one, so viewers of the dashboard can, too.
	maxSessions = 1000
	// maxName limits the names that a session keeps, in bytes. Those of services are shorter, and begin with that of their stack.
	maxName = 255
	// maxDrafts limits the drafts of a manager, each of which has a copy of the store's tables.
	maxDrafts = 100
	// maxSteps limits the requests that change one draft.
	maxSteps = 10_000
	// maxDraftBytes limits the size of these requests, for all drafts together.
	maxDraftBytes = 512 << 20
	// userShare divides maxDrafts and maxDraftBytes for one restricted user.
	userShare = 10
)

func errTooMany(deploys int) error {
	return fault.New(http.StatusServiceUnavailable, "this manager already has %d unfinished deploys: try again later", deploys)
}

// makeRoom drops an idle session if a new one would exceed the limit. It takes the oldest of the client that has most, so that a flood
// of requests does not disturb the deploys of others. The caller holds t.mu.
func (t *sessions) makeRoom(key sessionKey) error {
	if len(t.all) < maxSessions || t.all[key] != nil {
		return nil
	}
	var idle []*session
	count := map[client]int{}
	for _, s := range t.all {
		if s.idle() {
			idle = append(idle, s)
			count[s.client]++
		}
	}
	if len(idle) == 0 {
		return errTooMany(maxSessions)
	}
	delete(t.all, slices.MinFunc(idle, func(a, b *session) int {
		return cmp.Or(count[b.client]-count[a.client], a.written.Compare(b.written))
	}).sessionKey)
	return nil
}

// usedBy returns the number and the size of a restricted user's drafts. The caller holds s.mu.
func (s *drafts) usedBy(u access.User) (count int, size int64) {
	for _, d := range s.all {
		if u.Restricted() && d.user.Name == u.Name {
			count, size = count+1, size+d.size
		}
	}
	return count, size
}

// charge counts a request that a draft will keep. It drops a draft that exceeds a limit, so that a part of a stack is never committed.
func (s *drafts) charge(d *draft, r *http.Request) error {
	header, _ := httputil.DumpRequest(r, false) // only reading a body can fail
	s.mu.Lock()
	defer s.mu.Unlock()
	d.requests++
	d.size += int64(len(header)) + r.ContentLength
	var total int64
	for _, other := range s.all {
		total += other.size
	}
	limit := int64(maxDraftBytes)
	if _, own := s.usedBy(d.user); own > limit/userShare {
		total, limit = own, limit/userShare
	}
	if d.requests <= maxSteps && total <= limit {
		return nil
	}
	delete(s.all, d.deploy.ID)
	if d.requests > maxSteps {
		return fault.Invalid("a deploy can change at most %d objects: split the stack", maxSteps)
	}
	return fault.New(http.StatusServiceUnavailable, "the unfinished deploys on this manager exceed %d MiB: try again later, or split the stack", limit>>20)
}
