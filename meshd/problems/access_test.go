package problems

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/problems/judge"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestChangesThatAreNotInForce(t *testing.T) {
	withRig(t, func(r *rig) {
		var calls atomic.Int32
		var reason atomic.Value
		reason.Store("")
		missing := func() []report.MissingNode {
			if calls.Add(1); reason.Load() == "" {
				return nil
			}
			return []report.MissingNode{{ID: "n2", Hostname: "n2", Reason: reason.Load().(string)}}
		}
		judges := append(judge.All(),
			judge.Policy(r.store, func(context.Context) (report.Policy, error) { return report.Policy{Missing: missing()}, nil }),
			judge.Revocations(r.store, func(context.Context) (out []report.LateNode, _ error) {
				for _, n := range missing() {
					out = append(out, report.LateNode{MissingNode: n, Changes: []string{"service/web"}, Age: time.Minute})
				}
				return out, nil
			}))
		r.stop()
		r.stop = func() {} // this loop ends with the test
		go NewLoop(r.store, r.store.Local(), judges, slog.New(slog.DiscardHandler)).Run(r.Context())
		restsWith := func(patterns ...string) {
			r.Helper()
			r.after(time.Minute, patterns...)
			calls.Store(0)
			if r.after(time.Hour, patterns...); calls.Load() > 0 {
				r.Errorf("the judges have asked %d times, with nothing to wait for", calls.Load())
			}
		}
		restrict := func(why string) {
			reason.Store(why)
			change(r, r.web, func(s *store.Service) { s.Spec.Labels = map[string]string{label.AllowFrom: "none"} })
		}
		restsWith()
		restrict("silent")
		r.after(20 * time.Second)
		r.after(20*time.Second, "n2 has not acknowledged", "taken away from service/web")
		reason.Store("")
		restsWith()
		r.node("n2", "down")
		restrict("down")
		restsWith("n2 is down|not acknowledged|taken away")
		reason.Store("")
		r.node("n2", "ready")
		restsWith()
	})
}
