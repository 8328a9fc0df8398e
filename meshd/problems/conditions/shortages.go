package conditions

import (
	"maps"
	"time"

	"github.com/meshd/meshd/meshd/observe/usage/recorder"
	"github.com/meshd/meshd/orchestrator/store"
)

// shortage is a condition of a task. The task is unknown if the condition is from before the start of meshd.
type shortage struct {
	store.Condition
	task string
}

// lasting says how long a shortage stays after it was last seen, since each change is a write.
var lasting = map[store.ConditionType]time.Duration{
	store.ProcessKilled: 10 * time.Minute, store.MountFull: 0,
	store.CPUThrottled: 2 * time.Minute, store.ProcessLimit: 2 * time.Minute, store.FileLimit: 2 * time.Minute,
}

// sampleTasks finds what the kernel denies to tasks. It reads several files for each, so it skips every other look.
func (m *monitor) sampleTasks() {
	if m.samples == 0 {
		m.shortages = map[shortage]time.Time{}
		for _, c := range m.had(store.ProcessKilled, store.MountFull) {
			m.shortages[shortage{Condition: c}] = time.Now().Add(settleTime)
		}
	}
	if m.samples%2 == 0 {
		now, tasks := time.Now(), m.Tasks.Shortages()
		for id, t := range tasks {
			for _, c := range conditionsOf(t) {
				m.shortages[shortage{c, id}] = now
			}
		}
		maps.DeleteFunc(m.shortages, func(s shortage, seen time.Time) bool {
			_, runs := tasks[s.task]
			return !runs && s.task != "" || now.Sub(seen) > lasting[s.Type]
		})
	}
	for s := range m.shortages {
		m.add(s.Condition)
	}
}

func conditionsOf(t recorder.Shortages) (all []store.Condition) {
	add := func(applies bool, c store.Condition) {
		if c.Service = t.ServiceID; applies {
			all = append(all, c)
		}
	}
	add(t.Killed, store.Condition{Type: store.ProcessKilled, Total: int64(t.MemoryLimit)})
	add(t.FullMount != "", store.Condition{Type: store.MountFull, Name: t.FullMount})
	add(t.Throttled, store.Condition{Type: store.CPUThrottled})
	add(t.Processes, store.Condition{Type: store.ProcessLimit})
	add(t.Files > 0, store.Condition{Type: store.FileLimit, Total: int64(t.Files)})
	return all
}
