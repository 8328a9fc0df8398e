package autoscale

import (
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/features/scaling/demand"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

// cluster has a service with one running task. Its load enters at node 0, and node 1 can be silent.
type cluster struct {
	*testing.T
	cfg               Config
	load, room, asked atomic.Int64
	silent, partial   atomic.Bool
}

func (c *cluster) RoundTrip(r *http.Request) (*http.Response, error) {
	c.asked.Add(1)
	w, report := httptest.NewRecorder(), demand.Report{}
	if r.Host == "0" {
		report["web"] = demand.Use{Requests: float64(c.load.Load()), Partial: c.partial.Load()}
	} else if r.Host == "1" && c.silent.Load() {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	err := json.NewEncoder(w).Encode(report)
	return w.Result(), err
}

func webSpec(scale string, replicas uint64) (s swarm.ServiceSpec) {
	s.Name, s.Labels = "web", map[string]string{label.Scale: scale, label.Protocol: "80/http"}
	s.Mode.Replicated = &swarm.ReplicatedService{Replicas: &replicas}
	return s
}

func runCluster(t *testing.T, nodes int, replicas uint64, f func(*cluster)) {
	synctest.Test(t, func(t *testing.T) {
		s, p := storetest.New()
		c := &cluster{T: t}
		c.room.Store(100)
		c.cfg = Config{Store: s, Proposer: p, Nodes: c, Log: slog.Default(), Fits: func(_ *store.View, _, next *store.Service) error {
			if elastic.Replicas(&next.Spec) > int(c.room.Load()) {
				return errors.New("quota")
			}
			return nil
		}}
		storetest.Do(t, s, p, func(tx *store.Tx) {
			tx.Create(&store.Cluster{Level: store.Capability})
			tx.Create(&store.Service{Service: swarm.Service{ID: "web", Spec: webSpec("1..12", replicas)}})
			tx.Create(&store.Task{Task: swarm.Task{ID: "a", ServiceID: "web", DesiredState: "running", Status: swarm.TaskStatus{State: "running"}}})
			for i := range nodes {
				tx.Create(&store.Node{Node: swarm.Node{ID: strconv.Itoa(i), Status: swarm.NodeStatus{State: swarm.NodeStateReady}}})
			}
		})
		go func() { _ = Run(t.Context(), c.cfg) }()
		f(c)
	})
}

func (c *cluster) change(f func(*store.Service)) {
	storetest.Do(c, c.cfg.Store, c.cfg.Proposer, func(tx *store.Tx) {
		s := *tx.Service("web")
		f(&s)
		tx.Update(&s)
	})
}

// after checks the service after some time under a load.
func (c *cluster) after(d time.Duration, load int64, replicas int, limit string) (s *store.Service) {
	c.Helper()
	c.load.Store(load)
	<-time.After(d)
	synctest.Wait()
	c.cfg.Store.View(func(v *store.View) { s = v.Service("web") })
	if got := elastic.Replicas(&s.Spec); got != replicas || limitOf(s) != limit {
		c.Fatalf("got %d replicas and %+v, want %d and the limit %q", got, s.Scaling, replicas, limit)
	}
	return s
}

func TestStepInLargeCluster(t *testing.T) {
	runCluster(t, 1000, 1, func(c *cluster) {
		c.silent.Store(true)
		c.after(20*time.Second+interval/2, 20, 1, "")
		c.after(time.Second, 134, 1, "") // nodes report averages
		c.after(time.Second, 176, 7, "")
		if s := c.after(time.Second, 191, 10, ""); !strings.Contains(s.Scaling.Reason, "191.0 requests") {
			c.Errorf("the reason %q lacks the load", s.Scaling.Reason)
		}
		if n := c.asked.Load() / 24; n > quietNodes+1 {
			c.Errorf("asked %d nodes a second", n)
		}
	})
}

func TestShrinksOnlyWhenSure(t *testing.T) {
	runCluster(t, 2, 10, func(c *cluster) {
		c.after(fallWindow-time.Second, 100, 10, "") // a new leader
		c.after(settle, 100, 5, "")
		c.silent.Store(true)
		c.after(2*fallWindow, 60, 5, "")
		c.partial.Store(true)
		c.silent.Store(false)
		c.after(2*fallWindow, 60, 5, "")
		c.partial.Store(false)
		c.after(2*settle, 60, 3, "")
		c.change(func(s *store.Service) { s.UpdateStatus = &swarm.UpdateStatus{State: swarm.UpdateStateUpdating} })
		c.after(2*fallWindow, 0, 3, "")
		c.change(func(s *store.Service) { s.UpdateStatus = &swarm.UpdateStatus{CompletedAt: new(time.Now())} })
		c.after(2*settle, 0, 1, "")
		c.change(func(s *store.Service) { s.Spec = webSpec("1..12", 7) })
		c.after(fallWindow-time.Second, 0, 7, "")
	})
}

func TestLimits(t *testing.T) {
	runCluster(t, 1, 1, func(c *cluster) {
		c.room.Store(4)
		if c.after(2*time.Minute, 900, 4, "quota") != c.after(time.Minute, 800, 4, "quota") {
			c.Error("the service was written although nothing has changed")
		}
		c.room.Store(100)
		c.after(3*time.Minute, 900, 12, AtMaximum)
		c.after(2*time.Minute, 200, 12, "")
	})
}

func TestPreviousSpecFollowsWithinItsRange(t *testing.T) {
	for scale, want := range map[string]int{"1..12": 10, "1..3": 3, "": 1} {
		runCluster(t, 1, 1, func(c *cluster) {
			c.change(func(s *store.Service) {
				s.PreviousSpec, s.UpdateStatus = new(webSpec(scale, 1)), &swarm.UpdateStatus{Message: "kept"}
			})
			if s := c.after(3*time.Second, 200, 10, ""); elastic.Replicas(s.PreviousSpec) != want || s.UpdateStatus.Message != "kept" {
				c.Errorf("%q: a rollback gives %d replicas, want %d; status %+v", scale, elastic.Replicas(s.PreviousSpec), want, s.UpdateStatus)
			}
		})
	}
}

func TestSleepAndStop(t *testing.T) {
	runCluster(t, 2, 5, func(c *cluster) {
		rests := func(replicas int) {
			c.after(2*time.Second, 0, replicas, "")
			c.asked.Store(0)
			if c.after(time.Hour, 900, replicas, ""); c.asked.Load() > 0 {
				c.Error("nodes were asked although nothing runs")
			}
		}
		c.change(func(s *store.Service) { s.Sleep = &store.Sleep{Stopped: true} })
		rests(1)
		c.change(func(s *store.Service) { s.Sleep = nil })
		c.after(4*time.Second, 900, 1, "")
		c.after(4*time.Second, 900, 2, "")
		c.change(func(s *store.Service) { s.Spec = webSpec("1..12", 0) })
		rests(0)
	})
}
