package doctor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes/renames"
)

// deployFindings reports new versions that will not start without the user. Their services look healthy while the old version runs.
func deployFindings(c member.Control) (out []doctor.Finding) {
	add := func(s *store.Service, advice string) {
		out = append(out, doctor.Finding{Check: "deploys", Level: doctor.Problem, Says: "service " + s.Spec.Name + ": " + s.UpdateStatus.Message, Advice: advice})
	}
	c.Store().View(func(v *store.View) {
		for _, s := range v.Services() {
			switch {
			case s.Hold == nil || s.UpdateStatus == nil:
			case s.Hold.Failed:
				add(s, "correct the cause and deploy again, or roll back")
			case strings.HasSuffix(s.UpdateStatus.Message, order.Missing):
				add(s, "create that service, or correct the label mesh.after")
			}
		}
	})
	return out
}

// imageFindings reports images with too few copies.
func imageFindings(c member.Control) (out []doctor.Finding) {
	var s sources.Shortage
	c.Store().View(func(v *store.View) { s = sources.ShortageOf(v) })
	if len(s.Lost) > 0 {
		out = append(out, doctor.LostImages(s.Lost, true))
	}
	if len(s.LostEarlier) > 0 {
		out = append(out, doctor.LostImages(s.LostEarlier, false))
	}
	if len(s.Single) > 0 {
		out = append(out, doctor.SingleImages(s.Single))
	}
	return out
}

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

// taskFindings reports the tasks that are stuck on their nodes.
func taskFindings(c member.Control) (out []doctor.Finding) {
	c.Store().View(func(v *store.View) {
		for _, s := range v.Services() {
			count := 0
			for _, t := range v.TasksOfService(s.ID) {
				if f, stuck := doctor.StuckTask(v, t, time.Now()); stuck {
					if count++; count <= maxAlike {
						f.Says = "task " + strings.TrimSuffix(lookup.TaskName(v, t), "."+t.ID) + " " + f.Says
						out = append(out, f)
					}
				}
			}
			if count > maxAlike {
				out[len(out)-1].Says += fmt.Sprintf("; %d more tasks of this service wait", count-maxAlike)
			}
		}
	})
	return out
}
