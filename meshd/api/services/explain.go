package services

import (
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/doctor/arrival"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/leader/scheduler"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

func (h *Handlers) taskExplain(r member.Request, _ endpoint.None) (out report.Explanation, _ error) {
	var t *store.Task
	err := lookup.View(r.Control.Store(), func(v *store.View) (err error) {
		t, err = lookup.Task(v, r.ID())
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
		return out, err
	}
	h.Explain(r.Context(), r.Control, t, &out)
	if t.Status.State == swarm.TaskStateRunning {
		out.Findings = arrival.AskTask(r.Context(), r.Control, t)
	}
	return out, nil
}
