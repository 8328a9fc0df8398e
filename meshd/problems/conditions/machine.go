package conditions

import (
	"cmp"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/meshd/web/attempts"
	"github.com/meshd/meshd/orchestrator/store"
)

// The doctor's checks run every checkupLooks, and every recheckLooks while they find something or the Stamp changes.
const checkupLooks, recheckLooks = 60, 3

func (m *monitor) lookWithDoctor() {
	before, every := m.had(store.MachineFault), checkupLooks
	stamp := m.stamp
	if m.Stamp != nil && (m.looks+1)%recheckLooks == 0 {
		stamp = m.Stamp()
	}
	if len(before) > 0 || stamp != m.stamp {
		every = recheckLooks
	}
	if (m.looks+1)%every != 0 {
		m.add(before...)
		return
	}
	m.stamp = stamp
	for _, f := range m.Checkup() {
		switch i := slices.IndexFunc(before, func(c store.Condition) bool { return c.Name == f.Check }); {
		case f.Level == report.OK:
		case i >= 0: // its figures may change, and each change would be a write
			m.add(before[i])
		case f.Level == report.Problem:
			m.add(store.Condition{Type: store.MachineFault, Name: f.Check, Error: f.Says})
		}
	}
}

// lookups follows the lookups of containers that go to other name servers.
type lookups struct {
	previous attempts.Counts
	spell    spell
	failed   time.Time
}

func (m *monitor) lookAtLookups() {
	var now attempts.Counts
	now.Total, now.Failed = m.Lookups()
	l, before := &m.lookups, m.had(store.LookupsFail)
	added := now.Since(l.previous)
	if l.previous = now; 2*added.Failed > added.Total {
		l.failed = time.Now()
		l.spell.add(added)
	} else if noiseShare*added.Failed < added.Total || time.Since(cmp.Or(l.failed, m.started)) > likelyAfter {
		l.spell, before = spell{}, nil
	}
	if m.add(before...); len(before) == 0 && l.spell.looks >= minLooks && l.spell.failed >= minFailures {
		m.add(store.Condition{Type: store.LookupsFail, Count: l.spell.failed, Total: l.spell.total})
	}
}
