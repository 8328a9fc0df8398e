package problems_test

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/problems"
	"github.com/meshd/meshd/orchestrator/store"
)

// loseNode takes n1 down, and returns the successor of web's task, which finds no node.
func (r *rig) loseNode() *store.Task {
	r.node("n1", "down")
	change(r, r.first, func(t *store.Task) { t.Stranded = true })
	return r.task(r.web, 1, "pending", "no suitable node")
}

func TestCauseHidesItsEffects(t *testing.T) {
	withRig(t, func(r *rig) {
		r.loseNode()
		r.after(8 * time.Second)
		opened := r.after(8*time.Second, "n1 is down; web has 0 of 1 tasks|docker node rm n1")
		if got := opened.Effects[0].ID; got != check.TasksFail("web") {
			r.Errorf("the effect has the ID %q, want that of its problem", got)
		}
		r.elect()
		if p := r.after(time.Hour, "n1 is down"); p.Version != opened.Version {
			r.Errorf("got %+v, want no write while nothing changes", p)
		}
		r.task(r.service("typo", 1), 1, "pending", "no suitable node")
		r.after(time.Minute, "typo", "n1 is down")
		r.node("n1", "ready")
		r.after(problems.Recovery-time.Second, "typo")
		r.after(2*time.Second, "typo", "web has 0 of 1")
	})
}

func TestLaterCauseHidesNothing(t *testing.T) {
	withRig(t, func(r *rig) {
		r.end(r.first, "shutdown", "", 0)
		r.after(time.Minute, "replicas_missing")
		r.node("n1", "down")
		r.after(time.Minute, "n1 is down", "replicas_missing")
	})
}

func TestPassingStateIsNoAllClear(t *testing.T) {
	withRig(t, func(r *rig) {
		r.node("n2", "down")
		opened := r.after(time.Minute, "n2 is down")
		r.node("n2", "ready")
		r.after(50*time.Millisecond, "n2 is down")
		r.node("n2", "down")
		if p := r.after(time.Minute, "n2 is down"); !p.CreatedAt.Equal(opened.CreatedAt) {
			r.Errorf("got %+v, want the same problem", p)
		}
	})
}

func TestMaintenanceOfANode(t *testing.T) {
	withRig(t, func(r *rig) {
		change(r, r.node("n2", "down"), func(n *store.Node) { n.Spec.Availability = "drain" })
		r.after(time.Hour)
		change(r, r.node("n2", "down"), func(n *store.Node) { n.Stopping, n.Description.Hostname = true, "x;reboot" })
		r.after(time.Minute, "warning|n2 was shut down|`docker node rm n2`")
	})
}

func TestSilenceEnds(t *testing.T) {
	withRig(t, func(r *rig) {
		r.save(&store.Silence{ProblemID: "x", Until: time.Now().Add(time.Hour)})
		for _, want := range []bool{true, false} {
			r.after(31 * time.Minute)
			r.store.View(func(v *store.View) {
				if got := v.Silence("x") != nil; got != want {
					r.Errorf("silenced: %v, want %v", got, want)
				}
			})
		}
	})
}

func TestSilenceOfAWarningCoversNoError(t *testing.T) {
	withRig(t, func(r *rig) {
		r.save(&store.Silence{ProblemID: check.NodeDown("n2"), Severity: store.SeverityWarning, Until: time.Now().Add(time.Hour)})
		node := r.node("n2", "ready")
		for _, announced := range []bool{true, false} {
			change(r, node, func(n *store.Node) { n.Status.State, n.Stopping = "down", announced })
			p := r.after(time.Minute, "n2")
			r.store.View(func(v *store.View) {
				if got := v.Silence(p.ID) != nil; got != announced {
					r.Errorf("the %s is silenced: %v, want %v", p.Severity, got, announced)
				}
			})
		}
	})
}

func TestListIsBounded(t *testing.T) {
	withRig(t, func(r *rig) {
		for i := range problems.MaxPerCheck + 50 {
			r.node(fmt.Sprint("gone", i), "down")
		}
		want := make([]string, problems.MaxPerCheck+1)
		want[0] = "50 more"
		r.after(time.Minute, want...)
	})
}

// Another release may have stored reasons that this one does not know.
func TestUnknownReasonIsClosed(t *testing.T) {
	withRig(t, func(r *rig) {
		r.stop()
		r.stop = func() {}
		p := &store.Problem{ID: "p", Subject: check.OfCluster(), Severity: store.SeverityWarning, Check: "policy", Reason: "policy_ignored"}
		r.save(p, &store.Silence{ProblemID: p.ID, Severity: p.Severity, Until: time.Now().Add(time.Hour)})
		r.after(time.Second, "policy_ignored")
		r.elect()
		r.after(time.Second, "policy_ignored")
		r.after(time.Minute)
		r.after(time.Hour)
		r.store.View(func(v *store.View) {
			if left := v.Silences(); len(left) > 0 {
				t.Errorf("got the silences %v, want none after their end", left)
			}
		})
	})
}

// BenchmarkChange measures what the change of one task costs the loop. It must not grow with the cluster.
func BenchmarkChange(b *testing.B) {
	const replicas = 20
	for _, tasks := range []int{1000, 100000} {
		r := newRig(b)
		var task *store.Task
		for i := range tasks / replicas {
			s := r.service(fmt.Sprint("s", i), replicas)
			for slot := range replicas {
				task = r.task(s, slot+1, "running", "")
			}
		}
		l := problems.NewLoop(r.store, r.store.Local(), nil, apitest.Checks(), slog.New(slog.DiscardHandler))
		measure := func(name string, change func()) {
			b.Run(fmt.Sprint(name, "/", tasks), func(b *testing.B) {
				for b.Loop() {
					change()
					problems.SkipRest(l)
					if _, err := l.Round(b.Context()); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
		before := *task
		before.Status.State = "starting"
		measure("election", func() { r.store.View(l.Reset) })
		measure("task", func() { l.Observe(store.Event{Action: store.Update, Old: &before, New: task}) })
	}
}
