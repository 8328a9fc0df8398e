package conditions

import (
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/observe/usage/recorder"
	"github.com/meshd/meshd/orchestrator/store"
)

func short(s recorder.Shortages) func(*machine) {
	s.ServiceID = "s"
	return func(m *machine) { m.shortages = map[string]recorder.Shortages{"t": s} }
}

func TestShortages(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.set(short(recorder.Shortages{Throttled: true, Processes: true, Files: 1024}))
		c.stays(time.Minute, "") // they only explain failures
		c.set(short(recorder.Shortages{FullMount: "/data"}))
		c.becomes(store.MountFull)
		c.set(short(recorder.Shortages{}))
		c.becomes("")
		c.set(short(recorder.Shortages{Killed: true}))
		c.becomes(store.ProcessKilled)
		c.set(short(recorder.Shortages{}))
		c.stays(9*time.Minute, store.ProcessKilled)
		c.set(func(m *machine) { m.shortages = nil }) // the task is replaced
		c.becomes("")
	})
}
