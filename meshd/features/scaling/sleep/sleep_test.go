package sleep

import (
	"net/netip"
	"reflect"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/features/scaling/demand"
	"github.com/meshd/meshd/orchestrator/dispatcher/render"
	"github.com/meshd/meshd/orchestrator/journal"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

func TestReplicasKeepTheirPlaces(t *testing.T) {
	for _, stable := range []string{"false", "true"} {
		run(t, func(c *cluster) {
			c.deploy("web", func(s *swarm.ServiceSpec) { // it fills the cluster
				*s.Mode.Replicated.Replicas, s.TaskTemplate.Resources = 3, &swarm.ResourceRequirements{Reservations: &swarm.Resources{NanoCPUs: 1e9}}
			}, label.StableIP, stable)
			first, read := c.runsAfter(idle, "web"), store.Version(c.service("web"))
			for range 5 {
				prepared := c.asleepAfter(enough, "web")
				c.wake("web")
				got := c.runsAfter(time.Second, "web")
				if got.ID != prepared.ID || got.NodeID != first.NodeID || stable == "true" && !reflect.DeepEqual(got.NetworksAttachments, first.NetworksAttachments) {
					c.Fatalf("got %+v, want the prepared task in the place of %+v", got, first)
				}
			}
			c.store.View(func(v *store.View) {
				if !v.Current(v.ServiceByName("web"), read) {
					c.Error("an update that was read before the sleep is refused")
				}
			})
		})
	}
}

func TestDependenciesWakeInOneCommit(t *testing.T) {
	run(t, func(c *cluster) {
		c.deploy("db", nil)
		c.asleepAfter(enough, "db")
		c.deploy("api", nil, label.After, "db", label.Idle, "")
		c.deploy("web", nil, label.After, "api")
		c.runsAfter(10*time.Second, "web")
		c.asleepAfter(enough, "web")
		w := c.store.Watch(nil)
		defer w.Close()
		c.wake("web")
		c.wake("web")
		if got := len((<-w.C).Events); got != 4 || len(w.C) > 0 {
			c.Errorf("got %d changes and %d more commits, want two services and their tasks in one", got, len(w.C))
		}
		c.runsAfter(time.Second, "db")
	})
}

func TestQueriesAreFewAndShared(t *testing.T) {
	run(t, func(c *cluster) {
		c.deploy("a", nil)
		c.deploy("b", nil)
		if c.asleepAfter(5*time.Minute, "b"); c.queries != 6 || len(c.server.term.Load().due) > 0 {
			c.Errorf("got %d queries, want two for each node, and then no timer", c.queries)
		}
	})
}

func TestQueryNamesTheFirstStep(t *testing.T) {
	run(t, func(c *cluster) {
		c.setAnswer(func(q demand.Query) time.Duration {
			if s := c.service("web"); q.Sleeping && (s.Sleep == nil || q.Revision != s.Version.Index) {
				c.Errorf("got revision %d, want %d", q.Revision, s.Version.Index)
			}
			return time.Hour
		})
		c.deploy("web", nil)
		c.asleepAfter(enough, "web")
	})
}

func TestDoubtStopsNoTask(t *testing.T) {
	for name, answer := range map[string]func(*cluster) time.Duration{
		"used":   func(*cluster) time.Duration { return idle / 2 },
		"silent": func(*cluster) time.Duration { return -1 },
		"unsure": func(*cluster) time.Duration { return unsure },
		"stale":  func(c *cluster) time.Duration { c.wake("web"); return time.Hour },
	} {
		for _, second := range []bool{false, true} {
			run(t, func(c *cluster) {
				c.Log(name, second)
				c.setAnswer(func(q demand.Query) time.Duration {
					if q.Sleeping == second {
						return answer(c)
					}
					return time.Hour
				})
				c.deploy("web", nil)
				if c.runsAfter(2*enough, "web").Dormant {
					c.Error("the first task was stopped")
				}
				c.setAnswer(nil)
				c.asleepAfter(enough, "web")
			})
		}
	}
}

func TestNewLeaderTakesTheFirstStepBack(t *testing.T) {
	run(t, func(c *cluster) {
		c.deploy("web", nil)
		c.advance(idle)
		c.stop()
		c.do(func(tx *store.Tx) {
			s := *tx.ServiceByName("web")
			s.Sleep = &store.Sleep{}
			tx.Update(&s)
		})
		c.lead()
		c.runsAfter(idle, "web")
		c.asleepAfter(enough, "web")
		c.stop()
		c.lead()
		c.asleepAfter(time.Second, "web")
	})
}

func TestShortIdleTimeSparesDeploysAndSessions(t *testing.T) {
	run(t, func(c *cluster) {
		c.advance(Lease)
		c.deploy("web", nil, label.Idle, "1s")
		for range 4 {
			c.runsAfter(Lease-time.Second, "web")
			c.wake("web")
		}
		c.asleepAfter(enough, "web")
	})
}

func TestWakeWaitsForTheOldTaskOnlyIfItMust(t *testing.T) {
	for name, change := range map[string]func(*swarm.ServiceSpec){
		"": nil,
		"data": func(s *swarm.ServiceSpec) {
			s.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeBind, Source: "/srv", Target: "/data"}}
		},
		"a fence": func(s *swarm.ServiceSpec) { s.Labels[label.Fence] = "true" },
	} {
		run(t, func(c *cluster) {
			c.stuck = true
			c.deploy("db", change)
			c.asleepAfter(enough, "db")
			c.wake("db")
			if name != "" {
				c.advance(enough)
				if waiting := c.expect("db", false, swarm.TaskStateReady); !waiting.Why().Has(reasons.AwaitsStop) {
					c.Errorf("with %s, the task says %q, want that it waits for the old one", name, waiting.Status.Err)
				}
				c.stuck = false
			}
			c.runsAfter(2*time.Second, "db")
		})
	}
}

func (c *cluster) awakeFor(name string, want reasons.Hindrance) {
	c.Helper()
	c.runsAfter(2*enough, name)
	index := c.service(name).Version.Index
	c.runsAfter(2*enough, name)
	s := c.service(name)
	got := c.server.WhyAwake(c.Context(), []string{s.ID})[s.ID]
	if got.Hindrance != want || got.String() == "" || s.Version.Index != index {
		c.Errorf("%s is awake for %+v, and was written %d commits later; want %s and no write", name, got, s.Version.Index-index, want)
	}
}

func TestWhyAwake(t *testing.T) {
	client := netip.MustParseAddr("192.0.2.7")
	for want, use := range map[reasons.Hindrance]demand.Use{
		reasons.InUse:      {Connections: 1, Client: client},
		reasons.Used:       {Idle: time.Second, Proxied: true},
		reasons.Unwatched:  {Idle: time.Second},
		reasons.Unmeasured: {Idle: time.Hour, Partial: true},
		reasons.Deaf:       {Idle: time.Hour, Deaf: true},
	} {
		run(t, func(c *cluster) {
			c.setUse("web", use)
			c.deploy("web", nil)
			c.awakeFor("web", want)
		})
	}
	run(t, func(c *cluster) {
		c.deploy("web", nil)
		c.node("n2", func(n *store.Node) { n.Description.Engine.Plugins = nil })
		c.awakeFor("web", reasons.Needed)
	})
}

func TestWorkerSleepsOnlyWithThoseThatWakeIt(t *testing.T) {
	run(t, func(c *cluster) {
		c.setUse("worker", demand.Use{Idle: time.Hour, Deaf: true})
		c.setUse("web", demand.Use{Connections: 1})
		c.deploy("worker", nil)
		c.deploy("web", nil, label.After, "worker")
		c.awakeFor("worker", reasons.Deaf)
		c.setUse("web", demand.Use{Idle: time.Hour})
		c.asleepAfter(2*enough, "worker")
		c.deploy("api", nil, label.After, "worker", label.Idle, "")
		c.awakeFor("worker", reasons.Deaf)
	})
}

func TestPreparedTasksAreReplaced(t *testing.T) {
	run(t, func(c *cluster) {
		c.deploy("web", nil)
		drained := c.asleepAfter(enough, "web").NodeID
		c.node(drained, func(n *store.Node) { n.Spec.Availability = swarm.NodeAvailabilityDrain })
		lost := c.asleepAfter(2*time.Second, "web").NodeID
		c.node(lost, func(n *store.Node) { n.Status.State = swarm.NodeStateDown })
		c.fail(c.asleepAfter(2*time.Second, "web"))
		c.asleepAfter(2*time.Second, "web")
		c.wake("web")
		if got := c.runsAfter(time.Second, "web").NodeID; got == lost || got == drained {
			c.Errorf("the task is on %s, want the remaining node", got)
		}
		c.asleepAfter(enough, "web")
	})
}

func TestFailuresAreNotHidden(t *testing.T) {
	run(t, func(c *cluster) {
		c.deploy("web", func(s *swarm.ServiceSpec) { s.TaskTemplate.RestartPolicy = nil })
		for range 5 {
			c.fail(c.runsAfter(idle, "web"))
		}
		c.runsAfter(idle, "web")
		c.rejected = 1
		c.advance(enough)
		if s := c.service("web"); s.Sleep != nil || s.WokenBy != "tasks that cannot be prepared" {
			c.Errorf("got sleep %+v and cause %q, want a wake by rejected tasks", s.Sleep, s.WokenBy)
		}
	})
}

func TestDeploysWake(t *testing.T) {
	run(t, func(c *cluster) {
		c.rejected = 3
		c.deploy("web", nil)
		for _, step := range []struct {
			image   string
			version uint64
			state   swarm.UpdateState
		}{{"app", 1, swarm.UpdateStateCompleted}, {"new", 2, swarm.UpdateStateCompleted}, {"typo", 2, swarm.UpdateStatePaused}} {
			c.asleepAfter(enough, "web")
			c.deploy("web", func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Image = step.image })
			if got, u := c.runsAfter(idle, "web").SpecVersion, c.service("web").UpdateStatus; got != step.version || u.State != step.state {
				c.Fatalf("version %d runs with status %+v, want %+v", got, u, step)
			}
		}
		c.runsAfter(enough, "web")
	})
}

func TestNodeWithoutWakingKeepsServicesAwake(t *testing.T) {
	run(t, func(c *cluster) {
		c.deploy("web", nil)
		c.asleepAfter(enough, "web")
		c.node("n2", func(n *store.Node) { n.Description.Engine.Plugins = nil })
		c.runsAfter(2*enough, "web")
	})
}

func TestNodesAndUsersAreTold(t *testing.T) {
	run(t, func(c *cluster) {
		j := journal.New(c.store)
		go func() { _ = j.Run(c.Context()) }()
		expect := func(wait time.Duration, sleeping bool) {
			c.store.View(func(v *store.View) {
				if got := render.Service(v, v.ServiceByName("web"), v.Network("net")); got.Wait != wait || got.Sleeping != sleeping {
					c.Errorf("nodes get %+v, want wait %s and sleeping=%t", got, wait, sleeping)
				}
			})
		}
		c.deploy("web", nil)
		c.asleepAfter(enough, "web")
		expect(30*time.Second, true)
		c.wake("web")
		expect(30*time.Second, false)
		c.deploy("web", func(s *swarm.ServiceSpec) { *s.Mode.Replicated.Replicas = 0 })
		c.advance(enough)
		expect(0, false)
		entries, _, _ := j.After(0)
		var got []string
		for _, e := range entries {
			if a := e.Actor.Attributes; a["sleeping.new"] != "" {
				got = append(got, a["sleeping.new"], a["cause"])
			}
		}
		if want := []string{"true", "no use for 20s", "false", "a test"}; !reflect.DeepEqual(got, want) {
			c.Errorf("got events %q, want %q", got, want)
		}
	})
}
