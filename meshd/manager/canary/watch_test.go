package canary

import (
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/routing/recent"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

// cluster has an update in progress. Node 0 has all requests, node 1 is silent, and node 2 is of an earlier version.
type cluster struct {
	*testing.T
	watcher  *watcher
	proposer store.Proposer
	service  *store.Service
	log      recent.Log
	asked    atomic.Int64
}

func (c *cluster) RoundTrip(r *http.Request) (*http.Response, error) {
	c.asked.Add(1)
	w := httptest.NewRecorder()
	switch r.Host {
	case "0":
		c.log.ServeHTTP(w, r)
	case "1":
		<-r.Context().Done()
		return nil, r.Context().Err()
	case "2":
		http.NotFound(w, r)
	default:
		new(recent.Log).ServeHTTP(w, r)
	}
	return w.Result(), nil
}

func runCluster(t *testing.T, nodes int, f func(*cluster)) {
	synctest.Test(t, func(t *testing.T) {
		s, proposer := storetest.New()
		c := &cluster{T: t, proposer: proposer, service: &store.Service{SpecVersion: 2, UpdateVersion: 2}}
		c.watcher = &watcher{store: s, transport: c}
		c.service.ID, c.service.Spec.Name, c.service.Spec.Labels = "web", "web", map[string]string{label.Protocol: "80/http"}
		c.service.UpdateStatus = &swarm.UpdateStatus{State: swarm.UpdateStateUpdating, StartedAt: new(time.Now().Add(-time.Millisecond))}
		storetest.Do(t, s, proposer, func(tx *store.Tx) {
			tx.Create(c.service)
			task := &store.Task{SpecVersion: 2}
			task.ID, task.ServiceID = "new", "web"
			tx.Create(task)
			for i := range nodes {
				tx.Create(&store.Node{Node: swarm.Node{ID: strconv.Itoa(i), Status: swarm.NodeStatus{State: swarm.NodeStateReady}}})
			}
		})
		f(c)
		storetest.Do(t, s, proposer, func(tx *store.Tx) {
			ended := *tx.Service("web")
			ended.UpdateStatus = nil
			tx.Update(&ended)
		})
		c.watcher.running.Wait() // although the leader's term goes on
	})
}

func (c *cluster) serve(pairs int, failed bool) {
	for range pairs {
		c.log.Add("web", recent.Request{Task: "new", Failed: failed, Path: "/a b?key=1"}, time.Now())
		c.log.Add("web", recent.Request{Task: "old"}, time.Now())
	}
}

func (c *cluster) after(d time.Duration, want services.Verdict) {
	c.Helper()
	<-time.After(d)
	synctest.Wait()
	if got := c.watcher.result(c.Context(), c.service); got != want {
		c.Fatalf("got %+v, want %+v", got, want)
	}
}

func TestLargeCluster(t *testing.T) {
	runCluster(t, 1000, func(c *cluster) {
		c.serve(32, false)
		c.after(0, services.Verdict{TooFew: true})
		c.after(4*time.Second, services.Verdict{})
		c.serve(32, true)
		c.after(interval, services.Verdict{
			Failed: true, Wait: true, Failing: true,
			Worse: "new tasks failed 32 of 64 requests, old tasks 0 of 64 at the same time (failing paths: /a_b)",
		})
		if n := c.asked.Load(); n > 1400 {
			c.Errorf("%d calls in four seconds, want at most 1400", n)
		}
	})
}

func TestNewLeaderSuspectsForALimitedTime(t *testing.T) {
	runCluster(t, 3, func(c *cluster) {
		c.serve(1, true)
		c.watcher.elected = time.Now()
		c.after(time.Minute, services.Verdict{TooFew: true, Blind: true})
		c.after(askTime, services.Verdict{TooFew: true, Wait: true})
		c.after(maxSuspicion, services.Verdict{TooFew: true})
	})
}

func TestErrorsOfARolledBackVersionExcuseNothing(t *testing.T) {
	runCluster(t, 1, func(c *cluster) {
		storetest.Do(t, c.watcher.store, c.proposer, func(tx *store.Tx) {
			c.service = new(*tx.Service("web"))
			c.service.PreviousSpec = &swarm.ServiceSpec{}
			c.service.UpdateStatus = &swarm.UpdateStatus{State: swarm.UpdateStateUpdating, StartedAt: new(time.Now())}
			tx.Update(c.service)
			tx.Create(&store.Spec{ServiceID: "web", Number: 1, Template: swarm.TaskSpec{ForceUpdate: 1}})
			task := &store.Task{SpecVersion: 1}
			task.ID, task.ServiceID, task.DesiredState = "bad", "web", swarm.TaskStateShutdown
			tx.Create(task)
		})
		for i := range 3 * recent.Kept {
			c.log.Add("web", recent.Request{Task: []string{"old", "bad"}[i%2], Failed: i%2 == 1}, time.Now())
		}
		var got services.Verdict
		for range 2 * likelyAfter / time.Second {
			got = c.watcher.result(c.Context(), c.service)
			<-time.After(time.Second)
			c.log.Add("web", recent.Request{Task: "new", Failed: true}, time.Now())
		}
		if !got.Broken {
			c.Errorf("a version that fails every request is not broken: %+v", got)
		}
	})
}
