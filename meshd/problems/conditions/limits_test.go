package conditions

import (
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/orchestrator/store"
)

func reached(limit string) []overlimit.Status {
	e := overlimit.Event{Limit: limit, Value: 1234, Service: "s", Client: netip.MustParseAddr("203.0.113.7")}
	return []overlimit.Status{{Event: e, Total: 1, Problem: true}}
}

func TestProblemNamesLimitServiceAndClient(t *testing.T) {
	for _, limit := range []string{overlimit.HTTPWaiting, "http_future"} {
		inCluster(t, func(c *cluster) {
			c.set(func(m *machine) { m.proxyLimits = reached(limit) })
			c.becomes(store.LimitReached)
			c.store.View(func(v *store.View) {
				p := v.Problems()[0]
				if want := "(limit " + limit + " = 1234): service shop, client 203.0.113.7"; !strings.HasSuffix(p.Cause, want) || p.Advice == "" {
					c.Errorf("got %q with the advice %q, want it to end in %q", p.Cause, p.Advice, want)
				}
			})
			c.set(func(m *machine) { m.proxy = os.ErrNotExist })
			c.stays(interval, store.LimitReached)
			c.set(func(m *machine) { m.proxy, m.proxyLimits = nil, []overlimit.Status{{Total: 1}} })
			c.becomes("")
		})
	}
}

func TestLackOfMemoryIsOneProblem(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.set(func(m *machine) { m.table.NoMemoryAt, m.limits = time.Now(), reached(overlimit.SourcePorts) })
		c.becomes(store.TableNoMemory)
		c.stays(time.Minute, store.TableNoMemory)
	})
}
