package mesh

import (
	"fmt"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/orchestrator/store"
)

// taskFindings reports the tasks that are stuck on their nodes.
func taskFindings(c member.Control) (out []doctor.Finding) {
	c.Store().View(func(v *store.View) {
		for _, s := range v.Services() {
			count := 0
			for _, t := range v.TasksOfService(s.ID) {
				if f, stuck := doctor.StuckTask(v, t, time.Now()); stuck {
					if count++; count <= maxTrouble {
						f.Says = "task " + strings.TrimSuffix(lookup.TaskName(v, t), "."+t.ID) + " " + f.Says
						out = append(out, f)
					}
				}
			}
			if count > maxTrouble {
				out[len(out)-1].Says += fmt.Sprintf("; %d more tasks of this service wait", count-maxTrouble)
			}
		}
	})
	return out
}
