package meshd

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/features/alerts"
	"github.com/meshd/meshd/meshd/features/alerts/send"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/test/support/long"
)

// simInboxes has an inbox for each URL.
type simInboxes struct{ byURL sync.Map }

func (all *simInboxes) of(url string) *simInbox {
	b, _ := all.byURL.LoadOrStore(url, &simInbox{})
	return b.(*simInbox)
}

func (all *simInboxes) open(url string) (alerts.Target, error) { return all.of(url), nil }

// simInbox receives the messages of a channel.
type simInbox struct {
	mu    sync.Mutex
	items []string
}

func (b *simInbox) Pause() time.Duration       { return time.Second }
func (b *simInbox) Ping(context.Context) error { return nil }

func (b *simInbox) Send(_ context.Context, m send.Message) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, it := range m.Items {
		b.items = append(b.items, fmt.Sprint(it.Event, " ", it.Reason, ": ", it.Text, []string{it.Severity, it.Subject, it.Advice}, it.Lines))
	}
	return nil
}

func (b *simInbox) take() (items []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	items, b.items = b.items, nil
	return items
}

// expectMessages lets time pass, and checks the beginnings of the items that have arrived.
func (s *simulation) expectMessages(d time.Duration, want ...string) {
	s.Helper()
	time.Sleep(d)
	if got := s.inbox.of("").take(); !slices.EqualFunc(got, want, strings.HasPrefix) {
		s.Fatalf("got the messages %q, want %q", got, want)
	}
}

// nameNodes gives each node its own hostname. Equal ones would be a problem.
func (s *simulation) nameNodes() {
	for _, n := range s.nodes {
		n.stop()
		n.engine.hostname = n.name
		n.start()
	}
	time.Sleep(25 * time.Second)
}

func (s *simulation) addChannel() {
	s.nameNodes()
	m := s.leader().control()
	storetest.Create(s, m.Store(), m, &store.Channel{ID: "ops", Name: "ops", Deploys: true, Wait: 5 * time.Second, Interval: 10 * time.Second})
	s.expectMessages(5 * time.Second)
}

func TestManagerThatStartsAloneReportsTheQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSimulation(t, 1, 3, 0)
		defer s.close()
		s.addChannel()
		a, b, c := s.nodes[0], s.nodes[1], s.nodes[2]
		c.crash()
		a.crash()
		b.crash()
		b.start()
		s.expectMessages(30*time.Second, "opened no_leader")
		b.crash()
		b.start()
		s.expectMessages(30 * time.Second)
		b.crash()
		a.start()
		b.start()
		c.start()
		s.expectMessages(45*time.Second, "closed no_leader")
		s.leader().crash()
		for _, n := range s.nodes {
			if !n.isUp() {
				n.start()
			}
		}
		s.expectMessages(40 * time.Second)
	})
}

func TestOneManagerReportsTheQuorum(t *testing.T) {
	long.Only(t)
	synctest.Test(t, func(t *testing.T) {
		s := newSimulation(t, 1, 5, 0)
		defer s.close()
		s.addChannel()
		byID := slices.SortedFunc(slices.Values(s.nodes), func(a, b *simNode) int { return strings.Compare(a.id, b.id) })
		for _, n := range byID[:3] {
			n.crash()
		}
		s.expectMessages(40*time.Second, "opened no_leader")
		byID[4].crash()
		byID[0].start() // it would have been the one to report
		s.expectMessages(40 * time.Second)
		for _, n := range byID {
			if !n.isUp() {
				n.start()
				time.Sleep(8 * time.Second)
			}
		}
		s.expectMessages(50*time.Second, "closed no_leader")
	})
}

func TestDeploysAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSimulation(t, 1, 1, 0)
		defer s.close()
		s.addChannel()
		call := func(method, path string, in, out any) {
			if status, text := s.nodes[0].call(s.ctx(), method, path, in, out); status/100 != 2 {
				t.Fatalf("%s: %d %s", path, status, text)
			}
		}
		spec, path := stackService("web", "web"), "/services/create"
		spec.TaskTemplate.ContainerSpec.Mounts = nil
		for _, version := range []string{"1", "2"} {
			var draft report.Draft
			spec.TaskTemplate.ContainerSpec.Args = []string{version}
			call(http.MethodPost, report.DraftsPath+"create", map[string]string{"Name": stackName}, &draft)
			call(http.MethodPost, report.DraftsPath+draft.ID+path, spec, nil)
			call(http.MethodPost, report.DraftsPath+draft.ID+"/commit", nil, nil)
			s.expectMessages(4 * time.Second)
			s.expectMessages(time.Minute, "deploy rolled_out: deploy "+version+" of the stack shop")
			var service swarm.Service
			call(http.MethodGet, "/services/shop_web", nil, &service)
			path = updatePath(service)
		}
	})
}

func TestFailedDeployIsNoTargetUntilItRecovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSimulation(t, 1, 1, 0)
		defer s.close()
		n := s.nodes[0]
		time.Sleep(25 * time.Second)
		n.engine.onStart(func(task agent.Task) { n.engine.Exit(task.Task.ID, agent.Exit{Code: 1}) })
		var draft report.Draft
		spec := stackService("web", "web")
		spec.TaskTemplate.ContainerSpec.Mounts = nil
		n.call(s.ctx(), http.MethodPost, report.DraftsPath+"create", map[string]string{"Name": stackName}, &draft)
		n.call(s.ctx(), http.MethodPost, report.DraftsPath+draft.ID+"/services/create", spec, nil)
		n.call(s.ctx(), http.MethodPost, report.DraftsPath+draft.ID+"/commit", nil, nil)
		for _, want := range []store.Result{store.Failed, store.RolledOut} {
			time.Sleep(time.Minute)
			var all []report.Deploy
			n.call(s.ctx(), http.MethodGet, report.ListDeploys.For(stackName).Path, nil, &all)
			if len(all) != 1 || all[0].Result != string(want) || all[0].Unfinished != (want == store.Failed) {
				t.Fatalf("got %+v, want %s", all, want)
			}
			n.engine.onStart(nil)
		}
	})
}
