package conditions

import (
	"context"

	"github.com/meshd/meshd/orchestrator/store"
)

// sampleWriters finds what else can write to the data of tasks. It reads all of /proc, so it skips every other look.
func (m *monitor) sampleWriters(ctx context.Context) {
	before := m.had(store.ForeignWriter, store.SecondServer)
	if m.samples%2 != 0 && len(before) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	found, err := m.Agent.Intruders(ctx)
	for service, i := range found {
		c := store.Condition{Type: store.ForeignWriter, Service: service, Name: i.Container, Count: int64(i.PID)}
		if c.Error = i.Name + " can write to " + i.Data; i.Server != "" {
			c.Type, c.Error = store.SecondServer, i.Name+" also runs "+i.Server+" on "+i.Data
		}
		m.add(c)
	}
	if err != nil { // the result is incomplete
		m.add(before...)
	}
}

// sampleDirectories finds the tasks whose writes no longer reach the directory of their project.
func (m *monitor) sampleDirectories() {
	for service, path := range m.Agent.ReplacedDirectories() {
		m.add(store.Condition{Type: store.DirectoryReplaced, Service: service, Error: path})
	}
}
