package route

import "maps"

// Memo remembers the routes of services from one pass over all of them to the next. The zero value is ready for use.
type Memo struct{ last, now map[string]parsed }

type parsed struct {
	labels map[string]string
	routes []Route
}

// Parse returns the valid routes of a service. The caller must modify neither them nor the labels.
func (m *Memo) Parse(id string, labels map[string]string) []Route {
	p := m.last[id]
	if !maps.Equal(p.labels, labels) {
		p.labels = labels
		p.routes, _ = Parse(labels)
	}
	if m.now == nil {
		m.now = make(map[string]parsed, len(m.last))
	}
	m.now[id] = p
	return p.routes
}

// Done ends a pass, and forgets the services that it did not have.
func (m *Memo) Done() { m.last, m.now = m.now, nil }
