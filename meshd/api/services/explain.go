package services

import (
	"net/http"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/doctor/arrival"
	"github.com/meshd/meshd/meshd/observe/connections/survey"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/leader/scheduler"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

func (h *Handlers) taskExplain(w http.ResponseWriter, r *http.Request, c member.Control) error {
	var out report.Explanation
	var t *store.Task
	err := lookup.View(c.Store(), func(v *store.View) (err error) {
		t, err = lookup.Task(v, r.PathValue("id"))
		if err != nil {
			return err
		}
		out = report.Explanation{
			ID: t.ID, Name: tasklife.Name(v, t), NodeID: t.NodeID, DesiredState: tasklife.Desired(t), Status: t.Status,
			Nodes: scheduler.Explain(v.Whole(), t),
		}
		return nil
	})
	if err != nil {
		return err
	}
	out.Refused = survey.RefusedTo(r.Context(), c, t)
	if t.Status.State == swarm.TaskStateRunning {
		out.Findings = arrival.AskTask(r.Context(), c, t)
	}
	wire.Reply(w, http.StatusOK, out)
	return nil
}
