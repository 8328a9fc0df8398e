package operations

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/features/scaling/sleep"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// fallAsleep puts db to sleep, with a command for its backups that may be empty.
func (c *cluster) fallAsleep(before string) {
	c.do(func(tx *store.Tx) {
		for _, old := range tx.Nodes() {
			n := *old
			n.Description.Engine.Plugins = []swarm.PluginDescription{store.Plugin(capability.VolumeOps), store.Plugin(capability.EBPF)}
			tx.Update(&n)
		}
		s := *tx.Service("db")
		s.Spec.Labels = map[string]string{label.Idle: "1h", label.BackupBefore: before}
		services.Sleep(tx, &s)
	})
	go sleep.NewServer(sleep.Config{Store: c.store, Log: slog.New(slog.DiscardHandler)}).Lead(c.Context(), c.prop)
	c.expectNoWrites()
}

func (c *cluster) expectNoWrites() {
	c.Helper()
	before := c.acknowledged
	if c.run(20); c.acknowledged != before {
		c.Fatal("the task runs")
	}
}

func TestVolumesOfSleepingService(t *testing.T) {
	for _, op := range []store.VolumeOp{{Action: store.MoveVolumes, To: "b"}, {Action: store.ImportVolumes, To: "a"}, {Action: store.ImportVolumes, To: "b"}} {
		simulate(t, func(c *cluster) {
			c.fallAsleep("")
			if got := c.cleaned(c.begin(op.Action, "a", op.To)); got.Phase != store.OpDone {
				c.Fatalf("%+v", got)
			}
			c.servesOn(op.To)
		})
	}
}

func TestDrainOfSleepingService(t *testing.T) {
	simulate(t, func(c *cluster) {
		c.fallAsleep("")
		c.do(func(tx *store.Tx) {
			n := *tx.Node("a")
			n.Spec.Availability = swarm.NodeAvailabilityDrain
			tx.Update(&n)
		})
		c.until("the task writes on another node", time.Minute, func() bool { return c.writer != "a" })
	})
}

func TestBackupOfSleepingService(t *testing.T) {
	begin := func(c *cluster, before string) string {
		c.actions[store.BackUpVolumes] = Action{Copy: func(ctx context.Context, _ *Run) error { <-ctx.Done(); return ctx.Err() }}
		c.fallAsleep(before)
		return c.begin(store.BackUpVolumes, "a", "")
	}
	simulate(t, func(c *cluster) {
		begin(c, "dump")
		c.servesOn("a")
	})
	simulate(t, func(c *cluster) {
		id := begin(c, "")
		c.expectNoWrites()
		c.do(func(tx *store.Tx) {
			op := *tx.VolumeOp(id)
			if waits := volumes.Healthy(tx.View, &op); waits != "" {
				c.Errorf("the backup would wait for %s", waits)
			}
			op.Phase = store.OpHolding
			tx.Update(&op)
		})
		c.do(func(tx *store.Tx) { services.Wake(tx, "db", "a client") })
		c.expectNoWrites()
		c.cancel(id)
		c.servesOn("a")
	})
}

func TestAnonymousVolumesPreventSleep(t *testing.T) {
	simulate(t, func(c *cluster) {
		for _, text := range []string{"", "stays awake: sleep would lose the data in /data"} {
			c.do(func(tx *store.Tx) { task := *tx.Tasks()[0]; task.Status.Err = text; tx.Update(&task) })
			c.store.View(func(v *store.View) {
				if at, _ := services.RestsAt(v, v.Service("db"), time.Second); at.IsZero() != (text != "") {
					c.Errorf("with the status %q, the service sleeps at %v", text, at)
				}
			})
		}
	})
}
