package conditions

import (
	"time"

	"github.com/meshd/meshd/internal/proc"
	"github.com/meshd/meshd/orchestrator/store"
)

// refusalLasts is how long a table of connections is a problem after it has refused one.
const refusalLasts = 10 * time.Minute

// sampleTables finds the tables of connections that refuse clients, or will soon. They refuse the largest ones from 75 percent.
func (m *monitor) sampleTables() {
	const beginPercent, endPercent = 70, 65
	tables, err := m.Kernel.ConnectionTables()
	if err != nil {
		m.add(m.had(store.TableFilling, store.TableFull, store.TableNoMemory)...)
		return
	}
	lacksMemory := false
	for part, t := range tables {
		lacksMemory = lacksMemory || time.Since(t.NoMemoryAt) < refusalLasts
		percent := beginPercent
		if m.was(store.TableFilling, part) {
			percent = endPercent
		}
		switch {
		case time.Since(t.RefusedAt) < refusalLasts:
			m.add(store.Condition{Type: store.TableFull, Name: part, Total: int64(t.Limit)})
		case 100*t.Connections > percent*t.Limit:
			m.add(store.Condition{Type: store.TableFilling, Name: part, Total: int64(t.Limit)})
		}
	}
	switch {
	case !lacksMemory:
	case m.was(store.TableNoMemory, ""): // it keeps naming the limit that has caused it, also after that was raised
		m.add(m.had(store.TableNoMemory)...)
	default:
		m.add(store.Condition{Type: store.TableNoMemory, Total: proc.MemoryLimit()})
	}
}
