package sleep

import (
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/features/scaling/autoscale"
	"github.com/meshd/meshd/orchestrator/deploy"
	"github.com/meshd/meshd/orchestrator/deploy/rotation"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/orchestrator/volumes/schedule"
)

func mounting(kind mount.Type, source string) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) {
		s.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: kind, Source: source, Target: "/data"}}
	}
}

// storeRange gives db a range without a check, as an earlier release does.
func (c *cluster) storeRange(text string) {
	c.do(func(tx *store.Tx) {
		s := *tx.ServiceByName("db")
		s.Spec.Labels = map[string]string{label.Idle: idle.String(), label.Scale: text}
		tx.Update(&s)
	})
}

func TestRestoredClusterAdoptsTaskThatHasWoken(t *testing.T) {
	run(t, func(c *cluster) {
		c.deploy("db", nil)
		task := *c.asleepAfter(enough, "db")
		task.Status.State = swarm.TaskStateRunning
		c.do(func(tx *store.Tx) { tx.Update(&task) })
		if c.runsAfter(time.Second, "db").ID != task.ID {
			c.Error("the task was replaced")
		}
		c.asleepAfter(enough, "db")
	})
}

func TestOneOffSeesFilesOfSleepingService(t *testing.T) {
	run(t, func(c *cluster) {
		c.deploy("db", mounting(mount.TypeBind, "/srv"))
		want := c.asleepAfter(enough, "db").NodeID
		c.store.View(func(v *store.View) {
			if got := volumes.NodeForOneOff(v, v.ServiceByName("db")); got != want {
				c.Errorf("the command is bound to node %q, want %s", got, want)
			}
		})
	})
}

func TestSleepHidesNoVolumeWithoutBackup(t *testing.T) {
	run(t, func(c *cluster) {
		c.deploy("db", mounting(mount.TypeVolume, "data"), label.Backup, "@daily")
		node := c.asleepAfter(enough, "db").NodeID
		c.do(func(tx *store.Tx) { tx.Create(&store.Volume{Name: "data", NodeID: node, Remote: true}) })
		c.store.View(func(v *store.View) {
			if got := schedule.Statuses(v, time.Now()); len(got) != 1 || got[0].Failed == "" {
				c.Errorf("got %+v, want a failure", got)
			}
		})
	})
}

func TestSleepingServiceWaitsForItsData(t *testing.T) {
	run(t, func(c *cluster) {
		c.deploy("db", mounting(mount.TypeVolume, "data"), label.Volume, volumes.Pinned)
		home := c.runsAfter(idle, "db").NodeID
		c.do(func(tx *store.Tx) { tx.Create(&store.Volume{Name: "data", NodeID: home, Services: []string{"db"}}) })
		c.asleepAfter(enough, "db")
		c.node(home, func(n *store.Node) { n.Status.State = swarm.NodeStateDown })
		c.wake("db")
		c.advance(enough)
		c.node(home, func(n *store.Node) { n.Status.State = swarm.NodeStateReady })
		if got := c.runsAfter(5*time.Second, "db").NodeID; got != home {
			c.Errorf("the task runs on %s, want %s", got, home)
		}
	})
}

func TestHooksAndRollbacksWake(t *testing.T) {
	run(t, func(c *cluster) {
		c.deploy("db", nil)
		c.asleepAfter(enough, "db")
		c.deploy("db", func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Image = "new" }, label.PreStart, "migrate")
		if c.advance(2 * enough); !c.service("db").Asleep() {
			c.Fatalf("awake with status %+v", c.service("db").UpdateStatus)
		}
		admit := func(*store.View, *swarm.ServiceSpec, *store.Service) error { return nil }
		c.do(func(tx *store.Tx) {
			c.ok(deploy.Change{Rollback: true}.Update(tx, tx.ServiceByName("db"), admit, time.Now()))
		})
		c.advance(2 * enough)
		if s := c.service("db"); !s.Asleep() || s.UpdateStatus.State != swarm.UpdateStateRollbackCompleted {
			c.Errorf("got sleep %+v and status %+v, want sleep after the rollback", s.Sleep, s.UpdateStatus)
		}
	})
}

func TestRotationWakesAndAddsNoReplica(t *testing.T) {
	run(t, func(c *cluster) {
		secret := &store.Secret{}
		secret.ID, secret.Spec.Name = "key", "key"
		c.do(func(tx *store.Tx) { tx.Create(secret) })
		c.deploy("db", func(s *swarm.ServiceSpec) {
			s.TaskTemplate.ContainerSpec.Secrets = []*swarm.SecretReference{{SecretID: "key", SecretName: "key"}}
		})
		c.storeRange("2..5")
		old := c.asleepAfter(enough, "db")
		c.do(func(tx *store.Tx) {
			next := *tx.Secret("key")
			next.Versions.Current, next.Versions.Changes = 2, 1
			tx.Update(&next)
		})
		c.do(func(tx *store.Tx) { c.ok(rotation.Roll(tx, old.ServiceID, "key", time.Now())) })
		if got, n := c.runsAfter(idle, "db").SpecVersion, elastic.Replicas(&c.service("db").Spec); got == old.SpecVersion || n != 1 {
			c.Errorf("got %d replicas of version %d, want one of a new version", n, got)
		}
	})
}

func TestUncheckedRangesScaleNothing(t *testing.T) {
	for _, tc := range []struct {
		text string
		kind mount.Type
		want int
	}{{"1..5", mount.TypeTmpfs, 1}, {"4..5", mount.TypeTmpfs, 3}, {"1..5", mount.TypeVolume, 3}} {
		run(t, func(c *cluster) {
			c.deploy("db", func(s *swarm.ServiceSpec) { mounting(tc.kind, "data")(s); *s.Mode.Replicated.Replicas = 3 })
			c.storeRange(tc.text)
			cfg := autoscale.Config{Store: c.store, Proposer: c.prop, Nodes: c, Log: slog.New(slog.DiscardHandler)}
			cfg.Fits = func(_ *store.View, _, _ *store.Service) error { return nil }
			go func() { _ = autoscale.Run(c.Context(), cfg) }()
			if c.advance(enough); elastic.Replicas(&c.service("db").Spec) != tc.want {
				c.Errorf("%+v: got %d replicas", tc, elastic.Replicas(&c.service("db").Spec))
			}
		})
	}
}

func TestShrinkSparesBusyTasks(t *testing.T) {
	for _, tt := range []struct {
		replicas  uint64
		busy, end []int // slots
	}{{1, []int{5}, []int{5}}, {2, []int{5, 6}, []int{5, 6}}, {2, nil, []int{1, 2}}, {2, []int{3, 6}, []int{1, 2}}} {
		run(t, func(c *cluster) {
			c.deploy("web", func(s *swarm.ServiceSpec) { *s.Mode.Replicated.Replicas = 6 }, label.Idle, "", label.Scale, "1..6")
			c.runsAfter(2*time.Second, "web")
			c.do(func(tx *store.Tx) {
				for _, task := range tx.Tasks() { // slots 3 and 6 share a node
					next := *task
					next.NodeID = fmt.Sprint("n", task.Slot%3+1)
					tx.Update(&next)
				}
			})
			c.do(func(tx *store.Tx) {
				s, busy := *tx.ServiceByName("web"), []string{}
				for _, task := range tx.Tasks() {
					if slices.Contains(tt.busy, task.Slot) {
						busy = append(busy, task.ID)
					}
				}
				s.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: &tt.replicas}
				tx.Update(&s)
				services.Shrink(tx, &s, busy)
			})
			c.store.View(func(v *store.View) {
				for _, task := range v.Tasks() {
					stays := slices.Contains(tt.end, task.Slot)
					if tasklife.Wanted(task) != stays || (task.Labels[label.Scale] == "") != stays {
						c.Errorf("%+v: slot %d is to be %s, with the labels %v", tt, task.Slot, task.DesiredState, task.Labels)
					}
				}
			})
			c.do(func(tx *store.Tx) { tx.Remove(tx.ServiceByName("web")) })
			c.store.View(func(v *store.View) {
				if slices.ContainsFunc(v.Tasks(), func(task *store.Task) bool { return task.Labels[label.Scale] != "" }) {
					c.Error("a task of the removed service still waits for its clients")
				}
			})
		})
	}
}
