package problems_test

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/features/policy"
	"github.com/meshd/meshd/meshd/features/policy/policyapi"
	"github.com/meshd/meshd/meshd/problems"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestChangesThatAreNotInForce(t *testing.T) {
	withRig(t, func(r *rig) {
		var calls atomic.Int32
		var reason atomic.Value
		reason.Store("")
		missing := func() []policyapi.MissingNode {
			if calls.Add(1); reason.Load() == "" {
				return nil
			}
			return []policyapi.MissingNode{{ID: "n2", Hostname: "n2", Reason: reason.Load().(string)}}
		}
		judges := append(apitest.Checks(),
			policy.RulesCheck(func(context.Context, member.Control) (policyapi.Policy, error) {
				return policyapi.Policy{Missing: missing()}, nil
			}),
			policy.RevocationsCheck(func(context.Context, member.Control) (out []policyapi.LateNode, _ error) {
				for _, n := range missing() {
					out = append(out, policyapi.LateNode{MissingNode: n, Changes: []string{"service/web"}, Age: time.Minute})
				}
				return out, nil
			}))
		r.stop()
		r.stop = func() {} // this loop ends with the test
		go problems.NewLoop(r.store, r.store.Local(), storeOnly{store: r.store}, judges, slog.New(slog.DiscardHandler)).Run(r.Context())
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

// storeOnly is a control plane of which only the store works.
type storeOnly struct {
	member.Control
	store *store.Store
}

func (s storeOnly) Store() *store.Store { return s.store }
