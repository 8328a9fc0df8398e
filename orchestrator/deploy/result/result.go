// Package result decides whether the rollout of a changed service has succeeded, has failed or is still in progress. A
// [Watch] follows one service, and updates its result with each [Observation].
//
// The leader stores the result for each deploy of a stack (package history). meshctl applies the same pure functions to
// the API's responses, to show progress and to wait for single services.
package result

import "github.com/meshd/meshd/orchestrator/tasklife/reasons"

// Watch follows the change of one service.
type Watch struct {
	state
	Verdict
	warned map[string]bool
}

// NewWatch returns a Watch. If it is patient, a lack of progress is no failure.
func NewWatch(c Change, patient bool) *Watch {
	return &Watch{state: state{Change: c, patient: patient}, warned: map[string]bool{}}
}

// Observe updates the verdict. all are the watches of the same deploy.
func (w *Watch) Observe(o Observation, all []*Watch) {
	for _, other := range all {
		if o.othersStart = o.othersStart || other != w && other.starts; other.Name == o.Update.Service {
			o.awaited = &other.Verdict
		}
	}
	w.state, w.Verdict = decide(w.state, o)
}

// Warnings returns what the user should know whatever the result, unless an earlier call has returned it.
func (w *Watch) Warnings(o Observation) (out []string) {
	once := func(topic, text string) {
		if !w.warned[topic] {
			w.warned[topic], out = true, append(out, text)
		}
	}
	if o.Update.Warning != "" {
		once("requests", "service "+w.Name+": "+o.Update.Warning)
	}
	if t := find(o.All, o.failedFirst); t != nil && w.Outcome == Succeeded {
		once("first start", "an earlier "+o.describe(*t)+halfFilled)
	}
	for _, t := range o.Current {
		if o.has(t, reasons.LocalImage) {
			once("image on "+t.NodeID, o.name(t)+": "+t.Status.Err)
		}
		if o.has(t, reasons.StaysAwake|reasons.Unchecked) {
			once("sleep", o.name(t)+" "+t.Status.Err)
		}
	}
	return out
}
