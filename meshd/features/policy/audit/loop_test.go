package audit

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/meshd/observe/connections"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/overlay/policy/enforce"
)

type stack map[string]map[string]string // labels by service

// newShop returns a cluster with services on one network. Those without rules are in audit mode.
func newShop(t *testing.T, services stack) cluster {
	_, c := membertest.New(t)
	n := &store.Network{Ready: true}
	n.ID, n.Spec.Name = "back", "back"
	c.Create(t, n)
	for name, labels := range services {
		if labels[store.StackLabel] = "shop"; label.OfPolicy(labels) == nil {
			labels[label.Policy] = "audit"
		}
		s := &store.Service{SpecVersion: 1}
		s.ID, s.Spec.Name, s.Spec.Labels = name, "shop_"+name, labels
		s.Spec.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: n.ID}}
		c.Create(t, s)
	}
	return cluster{c, map[string]*connections.Recorder{manager: newRecord(t), worker: newRecord(t)}}
}

func end(name string) policy.End {
	if a, err := netip.ParseAddr(name); err == nil {
		return policy.End{Addr: a, External: true}
	}
	return policy.End{Workload: &policy.Workload{Kind: policy.Service, Name: "shop_" + name}}
}

// refused records a refusal. All addresses that are a destination count as restricted.
func (c cluster) refused(node, from, to string, port uint16) {
	s := enforce.Seen{From: end(from), To: end(to)}
	s.Refused, s.Protocol, s.Destination = true, policy.TCP, netip.AddrPortFrom(s.To.Addr, port)
	s.Decision.Source = policy.Judgement{Verdict: policy.Refused, Restricted: netip.PrefixFrom(s.To.Addr, 32)}
	c.records[node].Record([]enforce.Seen{s}, 0)
}

func (c cluster) wantRules(t *testing.T, want ...string) {
	t.Helper()
	var got []string
	for _, s := range c.suggest(t, time.Time{}).Services {
		if s.Audit {
			got = append(got, s.Name+" audits")
		} else {
			got = append(got, fmt.Sprintf("%s from %s to %s", s.Name, s.From, s.To))
		}
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestUnseenStayOpen(t *testing.T) {
	c := newShop(t, stack{"db": {}, "mail": {}, "migrate": {label.Once: "true"}, "web": {label.PreStart: "seed"}})
	c.saw(manager, "shop_web", "shop_db:5432")
	c.wantRules(t, "db from mail, migrate, web to mail", "mail audits", "migrate audits", "web audits")

	hook := &store.Task{}
	hook.ID, hook.ServiceID, hook.Labels = "hook", "web", map[string]string{label.PreStart: "1"}
	hook.Status = swarm.TaskStatus{State: swarm.TaskStateComplete, Timestamp: time.Now()}
	c.Create(t, hook)
	c.wantRules(t, "db from mail, migrate, web:5432 to mail", "mail audits", "migrate audits", "web from mail, migrate to db:5432, mail")
}

func TestWideRulesNarrow(t *testing.T) {
	c := newShop(t, stack{"db": {label.AllowFrom: "migrate, web:5432"}, "web": {label.AllowFrom: "migrate"}, "migrate": {label.Once: "true"}})
	c.wantRules(t, "db from migrate, web:5432 to any", "migrate audits", "web from migrate to any")
	c.saw(manager, "shop_migrate", "shop_db:5432")
	c.wantRules(t, "db from migrate:5432, web:5432 to any", "migrate from none to db:5432", "web from none to any")
}

func TestSuggestFromRefusals(t *testing.T) {
	c := newShop(t, stack{
		"admin": {label.AllowFrom: "none", label.HTTPHost: "admin.example"}, "db": {label.Policy: "deny"},
		"web": {label.Policy: "deny", label.AllowTo: "stack/shop:80"},
	})
	c.refused(manager, "web", "db", 5432)
	c.records[manager].Lookup(end("web").Workload, "pay.example", true)
	c.refused(manager, "web", "admin", 80) // a rule would open the route
	c.refused(manager, "192.0.2.1", "db", 5432)
	c.refused(manager, "db", "192.0.2.2", 80)
	c.refused(worker, "db", "web", 22)       // it runs neither
	c.saw(manager, "shop_web", "shop_db:23") // in an earlier audit
	c.wantRules(t, "admin from none to any", "db from web:5432 to none", "web from none to stack/shop:80, db:5432, pay.example")
}

func TestRefusedToTask(t *testing.T) {
	c := newShop(t, stack{"web": {label.Policy: "deny"}})
	c.refused(worker, "web", "db", 5432)
	c.refused(worker, "db", "web", 80)
	for offset, want := range map[time.Duration]int{-time.Hour: 0, 0: 1, time.Hour: 0} {
		task := &store.Task{}
		task.ServiceID, task.CreatedAt = "web", time.Now().Add(offset)
		task.Status = swarm.TaskStatus{State: swarm.TaskStateFailed, Timestamp: task.CreatedAt, ContainerStatus: &swarm.ContainerStatus{}}
		if got := RefusedTo(t.Context(), c, task); len(got.Denials) != want {
			t.Errorf("a task at %v has %+v, want %d refusals", offset, got, want)
		}
	}
}
