package services

import (
	"maps"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/cron"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// schedule creates a job that is due every minute. The clock of a testCluster starts at
// midnight UTC.
func (cl *testCluster) schedule(mode swarm.ServiceMode, options map[string]string) {
	cl.Helper()
	labels := map[string]string{label.Schedule: "* * * * *"}
	maps.Copy(labels, options)
	if _, err := cron.Of(labels); err != nil {
		cl.Fatal(err)
	}
	cl.createService(mode, func(s *swarm.ServiceSpec) { s.Labels = labels })
}

func (cl *testCluster) expectRun(run uint64, skipped uint64) {
	cl.Helper()
	s := cl.service()
	if s.JobStatus.JobIteration.Index != run || s.Schedule.Skipped != skipped {
		cl.Errorf("run %d, %d skipped; want %d, %d", s.JobStatus.JobIteration.Index, s.Schedule.Skipped, run, skipped)
	}
}

func TestScheduledJob(t *testing.T) {
	for name, mode := range map[string]swarm.ServiceMode{"replicated": replicatedJob(2, 2), "global": globalJob()} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, func(cl *testCluster) {
				cl.nodes(2)
				cl.schedule(mode, nil)
				cl.advance(59 * time.Second)
				cl.expect(0, "in total", all)
				for run := range uint64(3) {
					cl.advance(2 * time.Second) // a second into the minute
					cl.expectRun(run, 0)
					cl.advance(58 * time.Second)
					cl.expect(2, "complete", completedIn(run))
				}
				cl.expect(6, "in total", all)
			})
		})
	}
}

func TestScheduleConcurrency(t *testing.T) {
	of := func(run uint64, desired swarm.TaskState) func(*store.Task) bool {
		return func(t *store.Task) bool {
			return t.JobIteration.Index == run && t.DesiredState == desired && !completed(t)
		}
	}
	for _, tc := range []struct {
		concurrency                                string
		run, skipped                               uint64
		oldAtWork, oldStopped, newAtWork, finished int
	}{
		{"", 0, 2, 1, 0, 0, 1},
		{"forbid", 0, 2, 1, 0, 0, 1},
		{"allow", 2, 0, 1, 0, 1, 3},
		{"replace", 2, 0, 0, 1, 1, 1},
	} {
		t.Run(tc.concurrency, func(t *testing.T) {
			runCluster(t, func(cl *testCluster) {
				cl.nodes(1)
				cl.jobsHang = true
				options := map[string]string{"mesh.schedule.concurrency": tc.concurrency}
				cl.schedule(replicatedJob(1, 1), options)
				cl.advance(3*time.Minute + 10*time.Second)
				cl.expectRun(tc.run, tc.skipped)
				cl.expect(tc.oldAtWork, "of run 0 working", of(0, swarm.TaskStateComplete))
				cl.expect(tc.oldStopped, "of run 0 stopped", of(0, swarm.TaskStateShutdown))
				if tc.run > 0 {
					cl.expect(tc.newAtWork, "of the last run working", of(tc.run, swarm.TaskStateComplete))
				}
				cl.jobsHang = false
				cl.advance(time.Second)
				cl.expect(tc.finished, "complete", completed)
			})
		})
	}
}

// Runs that never end would use up all addresses of the swarm.
func TestOverlappingRunsAreLimited(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1)
		cl.jobsHang = true
		cl.schedule(replicatedJob(400, 400), map[string]string{"mesh.schedule.concurrency": "allow"})
		tick := 100 * time.Millisecond
		if testing.Short() {
			tick = 2 * time.Second // each step reads all tasks
		}
		cl.advanceInSteps(5*time.Minute+10*time.Second, tick)
		cl.expectRun(2, 2)
		cl.expect(1200, "working", func(t *store.Task) bool { return !completed(t) })
		cl.jobsHang = false
		cl.advanceInSteps(time.Minute, tick)
		cl.expectRun(3, 2)
	})
}

func TestScheduleContinuesAfterFailedRun(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1)
		cl.failingVersion = 1
		cl.schedule(replicatedJob(1, 1), nil)
		cl.do(func(tx *store.Tx) {
			spec := *tx.Spec("svc", 1)
			spec.Template.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone}
			tx.Update(&spec)
		})
		cl.advance(2*time.Minute + 30*time.Second)
		cl.expectRun(1, 0) // a failed run does not delay the next
		cl.expect(2, "in total", all)
	})
}

// Runs that were missed while there was no leader cause a single catch-up run, or are skipped.
func TestMissedRuns(t *testing.T) {
	for rule, want := range map[string]struct{ run, skipped, tasks uint64 }{"run": {0, 0, 1}, "skip": {0, 1, 0}} {
		t.Run(rule, func(t *testing.T) {
			runCluster(t, func(cl *testCluster) {
				cl.nodes(1)
				cl.schedule(replicatedJob(1, 1), map[string]string{"mesh.schedule.missed": rule, label.Schedule: "0 * * * *"})
				cl.advance(10 * time.Minute)
				cl.do(func(tx *store.Tx) { // five hours without a leader
					s := *tx.Service("svc")
					s.Schedule = &store.Schedule{Since: time.Now().Add(-5 * time.Hour).UTC()}
					tx.Update(&s)
				})
				cl.advance(5 * time.Second)
				cl.expectRun(want.run, want.skipped)
				cl.expect(int(want.tasks), "in total", all)
				cl.advance(time.Hour)
				cl.expect(int(want.tasks)+1, "in total", all)
			})
		})
	}
}

func TestPeriodsWithoutSuccessAreCounted(t *testing.T) {
	for _, concurrency := range []string{"forbid", "allow", "replace"} {
		runCluster(t, func(cl *testCluster) {
			cl.nodes(1)
			cl.jobsHang = true
			cl.schedule(replicatedJob(1, 1), map[string]string{label.ScheduleConcurrency: concurrency})
			cl.advanceInSteps(210*time.Second, time.Second)
			for _, want := range []uint64{3, 0} {
				cl.advanceInSteps(time.Minute, time.Second)
				if got := cl.service().Schedule.Fruitless; got != want {
					t.Errorf("%s: %d periods, want %d", concurrency, got, want)
				}
				for _, task := range cl.tasks(tasklife.Wanted) {
					cl.endTask(task, swarm.TaskStateComplete)
				}
			}
		})
	}
}
