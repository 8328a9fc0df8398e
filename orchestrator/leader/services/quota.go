package services

import (
	"math"
	"slices"

	"github.com/moby/moby/api/types/swarm"
)

// count converts a number of a spec to an int. Earlier versions may have stored any number,
// so values above the int32 range are capped.
func count(n uint64) int { return int(min(n, math.MaxInt32)) }

// Tasks returns how many tasks a service of mode m has in a swarm with the given number of
// nodes. All completions of a job count, because each leaves a task in the history.
func Tasks(m swarm.ServiceMode, nodes int) int {
	switch {
	case m.Global != nil, m.GlobalJob != nil:
		return nodes
	case m.ReplicatedJob != nil:
		total, _ := completions(m.ReplicatedJob)
		return total
	case m.Replicated != nil && m.Replicated.Replicas != nil:
		return count(*m.Replicated.Replicas)
	}
	return 1
}

// quota limits the tasks that the loop creates if the replicated services together ask for
// more than the swarm allows. The API rejects such specs, but an earlier version may have
// stored some. The services that ask for the most get equal shares, and the others get all
// they ask for. Existing tasks are not removed.
type quota struct {
	limit     int
	requested map[string]int
	total     int
	// cached is the last result of perService, or zero if it is outdated.
	cached int
}

func newQuota(limit int) *quota { return &quota{limit: limit, requested: map[string]int{}} }

// set records how many tasks a service asks for. It reports whether this allows other
// services to have more.
func (q *quota) set(service string, tasks int) (freed bool) {
	before := q.requested[service]
	if tasks == before {
		return false
	}
	if q.requested[service] = tasks; tasks == 0 {
		delete(q.requested, service)
	}
	over := q.total > q.limit
	q.total += tasks - before
	q.cached = 0
	return over && tasks < before
}

// perService returns how many tasks each service may have.
func (q *quota) perService() int {
	if q.total <= q.limit {
		return q.limit
	}
	if q.cached > 0 {
		return q.cached
	}
	asked := make([]int, 0, len(q.requested))
	for _, n := range q.requested {
		asked = append(asked, n)
	}
	slices.Sort(asked)
	left := q.limit
	for i, n := range asked {
		if q.cached = max(left/(len(asked)-i), 1); n > q.cached {
			break
		}
		left -= n
	}
	return q.cached
}
