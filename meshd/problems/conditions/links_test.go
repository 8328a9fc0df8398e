package conditions

import (
	"testing"
	"time"

	"github.com/meshd/meshd/orchestrator/store"
)

func TestBrokenLink(t *testing.T) {
	inCluster(t, store.LevelMarks, func(c *cluster) {
		c.set(func(m *machine) { m.suspected, m.unreached, m.givenUp = true, true, true })
		c.stays(time.Minute, "")
		c.set(func(m *machine) { m.givenUp = false })
		c.becomes(store.LinkBroken)
		c.set(func(m *machine) { m.suspected = false }) // other nodes vouch for it
		c.restart()
		c.stays(5*time.Minute, store.LinkBroken)
		c.set(func(m *machine) { m.unreached = false })
		c.becomes("")
	})
}
