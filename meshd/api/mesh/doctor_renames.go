package mesh

import (
	"fmt"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes/renames"
)

// emptyNotice is how long doctor repeats that a new service has started empty. "docker stack deploy" drops that warning.
const emptyNotice = 24 * time.Hour

// renameFindings reports services that write to the data of their former selves, wait for it, or have started without it.
func renameFindings(c member.Control) (out []doctor.Finding) {
	add := func(level doctor.Level, says, advice string) {
		out = append(out, doctor.Finding{Check: "deploys", Level: level, Says: says, Advice: advice})
	}
	c.Store().View(func(v *store.View) {
		for _, t := range renames.Twins(v) {
			add(doctor.Problem, fmt.Sprintf("services %s and %s run the same program, and both write to %s", t.Former.Spec.Name, t.Service.Spec.Name, t.Data), t.Advice())
		}
		for _, s := range slices.DeleteFunc(v.Services(), func(s *store.Service) bool { return s.SentIn == "" || v.Deploying(s.Stack()) }) {
			for _, conflict := range renames.Conflicts(v, s) {
				add(doctor.Problem, conflict.String()+", so one of them waits", conflict.Advice())
			}
			if time.Since(s.CreatedAt) < emptyNotice {
				for _, warning := range renames.Warnings(v, s, nil, s.CreatedAt) {
					add(doctor.OK, warning, "if it should start empty, do nothing: this note ends after a day") // a second stack from the same file looks the same
				}
			}
		}
	})
	return out
}
