package lookups

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/overlay/policy"
)

const (
	// expiryPeriod is the least time between two searches for expired entries.
	expiryPeriod = time.Minute
	// trimPeriod is how often one task may have the filter's grants replaced, which delays the lookups of others.
	trimPeriod = time.Second
)

// use says that a workload has a connection to an address.
type use struct {
	workload string
	addr     netip.Addr
}

// uses returns the outside addresses with connections. The caller holds t.kernel.
func (t *Table) uses() (map[use]bool, error) {
	connections, err := t.filter.Connections()
	if err != nil {
		return nil, fmt.Errorf("list connections: %w", err)
	}
	index, uses := policy.NewIndex(t.state), map[use]bool{}
	for _, c := range connections {
		if from, to := index.Ends(c); from.Workload != nil && to.External {
			uses[use{from.Workload.ID, to.Addr}] = true
		}
	}
	return uses, nil
}

// expire removes expired entries that no connection uses. Those without a rule stay: they allow nothing, and the filter may not know
// their connections. The caller holds t.kernel.
func (t *Table) expire(now time.Time) {
	if now.Sub(t.expired) < expiryPeriod {
		return
	}
	t.expired = now
	var due []*task
	t.mu.Lock()
	for _, k := range t.tasks {
		if k.hasNameRules() && slices.ContainsFunc(k.Entries, k.expiredAt(now)) {
			due = append(due, k)
		}
	}
	t.mu.Unlock()
	if len(due) == 0 {
		return
	}
	uses, err := t.uses()
	if err != nil {
		t.cfg.Logger.Warn("cannot expire DNS lookups", "error", err)
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, k := range due {
		k.remove(0, uses, k.expiredAt(now))
	}
}

func (k *task) expiredAt(now time.Time) func(entry) bool {
	return func(e entry) bool { return e.Replaced && now.After(e.Until) && k.hasRuleFor(e.Name) }
}

// makeRoom trims a task that has rules for names, and revokes the grants that it loses. The caller holds t.kernel.
func (t *Table) makeRoom(k *task, needed int) error {
	if time.Since(k.trimmed) < trimPeriod {
		return nil
	}
	uses, err := t.uses()
	if err != nil {
		return err
	}
	t.mu.Lock()
	k.trimmed = time.Now()
	t.countLost(k, k.trim(needed, uses))
	t.mu.Unlock()
	return t.setFilter()
}

// countLost counts entries that a task needs, but for which it has no room. The caller holds t.kernel.
func (t *Table) countLost(k *task, entries int) {
	e := overlimit.Event{Limit: overlimit.PolicyAddresses, Value: maxEntries}
	if len(k.Clients) > 0 {
		e.Client = k.Clients[0]
	}
	t.cfg.Limits.AddN(e, uint64(entries))
}

// trim frees a quarter of the task's table, or more if that is needed. Entries without a rule go first, and replaced ones before others.
// It returns how many current entries with a rule it has removed.
func (k *task) trim(needed int, uses map[use]bool) (lost int) {
	keep := maxEntries - max(needed, maxEntries/4)
	k.remove(keep, uses, func(e entry) bool { return e.Replaced && !k.hasRuleFor(e.Name) })
	k.remove(keep, uses, func(e entry) bool { return !k.hasRuleFor(e.Name) })
	k.remove(keep, uses, func(e entry) bool { return e.Replaced })
	before := len(k.Entries)
	k.remove(keep, uses, func(entry) bool { return true })
	return before - len(k.Entries)
}

// remove deletes the oldest entries that match, until keep entries are left. Each grant with a connection keeps its newest entry.
func (k *task) remove(keep int, uses map[use]bool, matches func(entry) bool) {
	needed, seen := map[int]bool{}, map[policy.Grant]bool{}
	for i, e := range slices.Backward(k.Entries) {
		for _, g := range k.grants(e.fact, policy.State{}) { // one for each rule is enough here
			if uses[use{g.Workload, g.Addr}] && !seen[g] {
				needed[i], seen[g] = true, true
			}
		}
	}
	var left []entry
	excess := len(k.Entries) - keep
	for i, e := range k.Entries {
		if excess > 0 && !needed[i] && matches(e) {
			excess--
		} else {
			left = append(left, e)
		}
	}
	k.Entries, k.dirty = left, true
}
