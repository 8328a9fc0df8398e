package conditions

import (
	"cmp"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/meshd/routing/attempts"
	"github.com/meshd/meshd/orchestrator/store"
)

// The doctor's checks run every checkupSamples, and every recheckSamples while they find something or the Stamp changes.
const checkupSamples, recheckSamples = 60, 3

func (m *monitor) sampleDoctor() {
	before, every := m.had(store.MachineFault), checkupSamples
	stamp := m.stamp
	if (m.samples+1)%recheckSamples == 0 {
		stamp = m.Node.Stamp()
	}
	if len(before) > 0 || stamp != m.stamp {
		every = recheckSamples
	}
	if (m.samples+1)%every != 0 {
		m.add(before...)
		return
	}
	m.stamp = stamp
	for _, f := range m.Node.Checkup() {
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

func (m *monitor) sampleLookups() {
	var now attempts.Counts
	now.Total, now.Failed = m.Kernel.Forwarded()
	l, before := &m.lookups, m.had(store.LookupsFail)
	added := now.Since(l.previous)
	if l.previous = now; 2*added.Failed > added.Total {
		l.failed = time.Now()
		l.spell.add(added)
	} else if noiseShare*added.Failed < added.Total || time.Since(cmp.Or(l.failed, m.started)) > likelyAfter {
		l.spell, before = spell{}, nil
	}
	m.add(before...)
	if len(before) == 0 && l.spell.samples >= minSamples && l.spell.failed >= minFailures {
		m.add(store.Condition{Type: store.LookupsFail, Count: l.spell.failed, Total: l.spell.total})
	}
}
