package policy

import (
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestHeldVersionLeavesAPortOpen(t *testing.T) {
	for failed, want := range map[bool]store.Severity{false: store.SeverityNote, true: store.SeverityWarning} {
		_, control := membertest.New(t)
		s := &store.Service{Hold: &store.Hold{Serving: 1, Failed: failed}}
		s.ID, s.Spec.Name = "webid", "web"
		s.PreviousSpec = &swarm.ServiceSpec{EndpointSpec: &swarm.EndpointSpec{Ports: []swarm.PortConfig{{PublishedPort: 80}}}}
		control.Create(t, s)
		c := check.Case{Now: time.Now()}
		for _, j := range allChecks() {
			if err := j.Ask(t.Context(), &c, control); err != nil {
				t.Fatal(err)
			}
		}
		if f := c.Findings; len(f) != 1 || f[0].Severity != want || !strings.Contains(f[0].Cause, "service/web has not started") {
			t.Errorf("found %+v, want a %s about the held service", f, want)
		}
	}
}
