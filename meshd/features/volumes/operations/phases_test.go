package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
)

// steps is the number of beats that an undisturbed move takes at most, with its clean-up.
const steps = 20

// settled checks that an operation has left one copy, on which the task serves, and has kept the former data.
func (c *cluster) settled(id string) *store.VolumeOp {
	c.Helper()
	op := c.cleaned(id)
	home, other := op.From, op.To
	if op.Switched {
		home, other = other, home
	}
	c.servesOn(home)
	c.store.View(func(v *store.View) {
		if copies := v.VolumesNamed("data"); len(copies) != 1 || copies[0].NodeID != home || copies[0].Stale {
			c.Errorf("%d copies are recorded, want one on %s", len(copies), home)
		}
	})
	if len(c.staging) > 0 || other != home && c.has(other+"/data") || op.Switched && (len(op.Kept) != 1 || !c.has(op.From+"/old-"+id)) {
		c.Errorf("volumes %v and staging %v after %+v", c.data, c.staging, op)
	}
	if replaced := op.Switched && op.Action == store.ImportVolumes; replaced != (c.acknowledged > imported) {
		c.Errorf("the task has content %d after %+v", c.acknowledged, op)
	}
	return op
}

func TestMove(t *testing.T) {
	simulate(t, func(c *cluster) {
		id := c.begin(store.MoveVolumes, "a", "b")
		c.run(steps)
		if op := c.op(id); !op.Cleaned || op.Phase != store.OpDone || op.Bytes != 1 || op.Held < 4*beat || op.Held > 8*beat {
			c.Errorf("after %d steps: %+v", steps, op)
		}
		if want := []int64{100e6, 100e6, 0}; !slices.Equal(c.rates, want) {
			c.Errorf("the passes had the rates %v, want %v", c.rates, want)
		}
		c.settled(id)
	})
}

func TestFaultAtEachStep(t *testing.T) {
	outage := func(node string) func(*cluster, string) {
		return func(c *cluster, id string) {
			c.set(node, swarm.NodeStateDown)
			if c.run(30); node == "b" && !c.op(id).Switched {
				c.servesOn("a")
			}
			c.set(node, swarm.NodeStateReady)
		}
	}
	faults := []struct {
		name     string
		harmless bool
		inject   func(c *cluster, id string)
	}{
		{"source", false, outage("a")},
		{"target", false, outage("b")},
		{"cancel", false, (*cluster).cancel},
		{"leader", true, func(c *cluster, _ string) { c.stop(); c.run(3); c.lead() }},
		{"leader and target", false, func(c *cluster, id string) { c.stop(); c.lead(); outage("b")(c, id) }},
		{"short partition", true, func(c *cluster, _ string) {
			c.change(func() { c.off["a"], c.off["b"] = true, true })
			c.run(10)
			c.change(func() { clear(c.off) })
		}},
		{"no quorum", true, func(c *cluster, _ string) {
			c.prop.Refuse(func(store.Batch) error { return errors.New("no quorum") })
			time.Sleep(10 * beat)
			c.prop.Refuse(nil)
		}},
	}
	for _, kind := range []store.VolumeOp{{Action: store.MoveVolumes, To: "b"}, {Action: store.ImportVolumes, To: "a"}, {Action: store.ImportVolumes, To: "b"}} {
		for _, f := range faults {
			for step := range steps {
				t.Run(fmt.Sprintf("%s to %s/%s/%d", kind.Action, kind.To, f.name, step), func(t *testing.T) {
					simulate(t, func(c *cluster) {
						id := c.begin(kind.Action, "a", kind.To)
						c.run(step)
						f.inject(c, id)
						if op := c.settled(id); f.harmless && op.Phase != store.OpDone {
							c.Errorf("it has failed: %s", op.Error)
						}
					})
				})
			}
		}
	}
}

func TestFailedOrderLeavesTheTaskAtHome(t *testing.T) {
	for _, f := range []struct {
		order string
		err   error
		limit time.Duration
	}{
		{"copy while copying", errdefs.ErrResourceExhausted, 0},
		{"copy while copying", errdefs.ErrUnavailable, copyTimeout},
		{"copy while holding", errdefs.ErrUnavailable, holdTimeout},
		{"copy while holding", context.DeadlineExceeded, 2 * stallTime},
		{"install", errdefs.ErrConflict, 0},
	} {
		t.Run(fmt.Sprint(f.order, f.err), func(t *testing.T) {
			simulate(t, func(c *cluster) {
				c.fail[f.order] = f.err
				id := c.begin(store.MoveVolumes, "a", "b")
				c.until("the move fails", f.limit+8*time.Second, func() bool { return c.op(id).Phase == store.OpFailed })
				if op := c.settled(id); op.Switched || op.Error == "" {
					c.Errorf("%+v", op)
				}
			})
		})
	}
}

func TestTaskThatFailsOnTheTarget(t *testing.T) {
	simulate(t, func(c *cluster) {
		c.broken = "b"
		op := c.cleaned(c.begin(store.MoveVolumes, "a", "b"))
		if !strings.Contains(op.Error, "the data is now on node b") || len(op.Kept) != 1 || !op.Kept[0].Until.IsZero() {
			c.Errorf("%+v", op)
		}
		c.settled(c.begin(store.MoveVolumes, "b", "a"))
		c.servesOn("a")
	})
}

func TestLateCleanUpSparesACopyThatHasMovedBack(t *testing.T) {
	simulate(t, func(c *cluster) {
		c.fail["set aside"] = errdefs.ErrConflict
		there := c.begin(store.MoveVolumes, "a", "b")
		c.run(steps)
		back := c.begin(store.MoveVolumes, "b", "a")
		c.servesOn("a")
		c.change(func() { clear(c.fail) })
		c.cleaned(there)
		c.cleaned(back)
		c.servesOn("a")
	})
}

func TestExpiry(t *testing.T) {
	for name, test := range map[string]struct {
		meanwhile func(*cluster)
		stays     bool
	}{
		"all is well":     {func(*cluster) {}, false},
		"moved on":        {func(c *cluster) { c.settled(c.begin(store.MoveVolumes, "b", "c")) }, false},
		"target is down":  {func(c *cluster) { c.set("b", swarm.NodeStateDown) }, true},
		"task has failed": {func(c *cluster) { c.broken = "b"; c.run(1) }, true},
		"moved on, and failed there": {func(c *cluster) {
			c.settled(c.begin(store.MoveVolumes, "b", "c"))
			c.broken = "c"
			c.run(1)
		}, true},
		"volume was made anew": {func(c *cluster) {
			c.do(func(tx *store.Tx) { tx.Remove(tx.Volume("data", "b")) })
			c.do(func(tx *store.Tx) { tx.Create(&store.Volume{Name: "data", NodeID: "b", Services: []string{"db"}}) })
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(c *cluster) {
				old := "a/old-" + c.settled(c.begin(store.MoveVolumes, "a", "b")).ID
				test.meanwhile(c)
				if time.Sleep(23 * time.Hour); !c.has(old) {
					c.Error("the old copy was removed early")
				}
				if time.Sleep(2 * time.Hour); c.has(old) != test.stays {
					c.Errorf("the old copy exists: %v, want %v", !test.stays, test.stays)
				}
			})
		})
	}
}

func TestStartingTasksLeaveRoom(t *testing.T) {
	for phase, want := range map[store.VolumePhase]bool{store.OpCopying: false, store.OpStarting: true} {
		l := load{copies: map[string]bool{}, counts: map[lane]int{}}
		for range perCluster {
			l.add(&store.VolumeOp{Action: store.RestoreVolumes, To: "a", Phase: phase}, "")
		}
		if got := l.admits(&store.VolumeOp{Action: store.RestoreVolumes, To: "a"}, "db"); got != want {
			t.Errorf("room beside operations that are %s: %v, want %v", phase, got, want)
		}
	}
}

func TestHangingBackupsDelayOnlyTheirStack(t *testing.T) {
	simulate(t, func(c *cluster) {
		c.actions[store.BackUpVolumes] = Action{Copy: func(ctx context.Context, r *Run) error {
			if r.Op().Service == "db" {
				<-ctx.Done()
			}
			return ctx.Err()
		}}
		for i, service := range []string{"db", "db", "db", "bank"} {
			id := string(rune('1' + i))
			op := &store.VolumeOp{ID: id, Action: store.BackUpVolumes, Service: service, Volumes: []string{id}, From: "a", Phase: store.OpQueued}
			c.do(func(tx *store.Tx) { tx.Create(op) })
		}
		for _, want := range []store.VolumePhase{store.OpQueued, store.OpDone} {
			time.Sleep(yieldTime * 2 / 3)
			if own, other := c.op("3").Phase, c.op("4").Phase; own != store.OpQueued || other != want {
				c.Errorf("the third backup is %s and that of bank %s, want queued and %s", own, other, want)
			}
		}
	})
}

func TestQueueAndHistory(t *testing.T) {
	simulate(t, func(c *cluster) {
		c.actions[store.BackUpVolumes] = Action{Copy: func(context.Context, *Run) error { time.Sleep(time.Second); return nil }}
		backUp := func(name string) {
			c.do(func(tx *store.Tx) {
				tx.Create(&store.VolumeOp{ID: store.NewID(), Action: store.BackUpVolumes, Volumes: []string{name}, From: "a", Phase: store.OpQueued})
			})
		}
		expect := func(after time.Duration, phase store.VolumePhase, want int) {
			c.Helper()
			time.Sleep(after)
			c.store.View(func(v *store.View) {
				if got := len(slices.DeleteFunc(v.VolumeOps(), func(op *store.VolumeOp) bool { return op.Phase != phase })); got != want {
					c.Errorf("%d operations are %s, want %d", got, phase, want)
				}
			})
		}
		for range historyEach + 2 {
			backUp("often")
		}
		expect(0, store.OpCopying, 1)
		backUp("second")
		backUp("third")
		expect(0, store.OpCopying, perNode)
		expect(time.Minute, store.OpDone, historyEach+4)
		expect(resultTime, store.OpDone, historyEach+2)
		expect(historyTime, store.OpDone, 0)
	})
}
