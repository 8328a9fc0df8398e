package services

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// Each verdict arrives when the first of three new tasks is told to start.
func TestVerdict(t *testing.T) {
	bad := Verdict{Failed: true, Worse: "9 of 20"}
	broken := Verdict{Broken: true, Worse: "9 of 20"}
	const undone = "rollback completed: update rolled back due to failed requests: 9 of 20"
	for name, c := range map[string]struct {
		action         swarm.FailureAction
		label, message string
		verdict        Verdict
		unseen, stops  bool
	}{
		"rolls back":       {action: "rollback", verdict: bad, stops: true, message: undone},
		"label rolls back": {action: "continue", label: "rollback", verdict: bad, stops: true, message: undone},
		"pauses":           {label: "pause", verdict: bad, stops: true, message: "update paused due to failed requests: 9 of 20"},
		"warns":            {verdict: bad, message: "update completed; warning: 9 of 20"},
		"broken":           {verdict: broken, stops: true, message: "update paused due to failed requests: 9 of 20"},
		"broken, undone":   {action: "rollback", verdict: broken, stops: true, message: undone},
		"broken, goes on":  {action: "continue", verdict: broken, message: "update completed; warning: 9 of 20"},
		"broken, warns":    {label: "warn", verdict: broken, message: "update completed; warning: 9 of 20"},
		"failing":          {verdict: Verdict{Failing: true}, stops: true, message: "update in progress"},
		"uncertain":        {action: "rollback", verdict: Verdict{Worse: "9 of 20"}, message: "update completed; warning: 9 of 20"},
		"off":              {action: "rollback", label: "off", verdict: bad, message: "update completed"},
		"not proxied":      {action: "rollback", unseen: true, verdict: bad, message: "update completed"},
		"too few":          {verdict: Verdict{TooFew: true}, message: "update completed" + TooFewRequests},
		"suspect":          {action: "rollback", verdict: Verdict{Wait: true}, stops: true, message: "update in progress"},
		"new leader":       {action: "rollback", verdict: Verdict{Blind: true}, stops: true, message: "update in progress"},
		"suspect, warns":   {verdict: Verdict{Wait: true}, message: "update completed"},
	} {
		for order, spared := range map[swarm.UpdateOrder]int{"stop-first": 2, "start-first": 3} {
			t.Run(name+"/"+string(order), func(t *testing.T) {
				runCluster(t, func(cl *testCluster) {
					cl.nodes(3)
					cl.createService(replicas(3), func(s *swarm.ServiceSpec) {
						s.UpdateConfig = &swarm.UpdateConfig{Parallelism: 1, Order: order, FailureAction: c.action}
						if !c.unseen {
							s.Labels = map[string]string{label.Protocol: "80/http", label.UpdateErrors: c.label}
						}
					})
					cl.advance(time.Second)
					began := time.Now()
					cl.update(forceUpdate)
					for len(cl.tasks(func(t *store.Task) bool { return t.SpecVersion == 2 && t.DesiredState == swarm.TaskStateRunning })) == 0 {
						cl.advance(100 * time.Millisecond)
					}
					cl.verdict.Store(&c.verdict)
					cl.advance(10 * time.Second)
					if got := cl.service().UpdateStatus.Message; got != c.message {
						cl.Errorf("message %q, want %q", got, c.message)
					}
					if c.stops {
						cl.expect(spared, "untouched", func(t *store.Task) bool { return running(t) && t.CreatedAt.Before(began) })
					}
					if cl.verdict.Store(nil); !c.verdict.Failed && !c.verdict.Broken {
						cl.advance(10 * time.Second)
						cl.expectUpdate(swarm.UpdateStateCompleted)
					}
				})
			})
		}
	}
}

func TestLastOldTaskAwaitsRequests(t *testing.T) {
	for _, config := range []swarm.UpdateConfig{{Parallelism: 1}, {Order: "start-first"}} {
		runCluster(t, func(cl *testCluster) {
			cl.nodes(3)
			cl.createService(replicas(3), func(s *swarm.ServiceSpec) {
				config.Monitor, s.UpdateConfig, s.Labels = time.Minute, &config, map[string]string{label.Protocol: "80/http"}
			})
			cl.advance(time.Second)
			cl.verdict.Store(&Verdict{Untested: true})
			cl.update(forceUpdate)
			for _, old := range []int{1, 0} {
				cl.advance(40 * time.Second)
				cl.expect(old, "old", func(t *store.Task) bool { return running(t) && t.SpecVersion == 1 })
			}
		})
	}
}
