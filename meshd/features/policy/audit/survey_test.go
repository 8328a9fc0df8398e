package audit

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"github.com/google/go-cmp/cmp"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/scope"
	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/meshd/features/policy/policyapi"
	"github.com/meshd/meshd/meshd/observe/connections"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/policy"
)

const manager, worker = "node1id", "node2id"

// cluster has the stack shop in audit mode, of which web runs on the worker. Nodes without a record respond with an error.
type cluster struct {
	*membertest.Control
	records map[string]*connections.Recorder
}

func newRecord(t *testing.T) *connections.Recorder {
	return connections.Open(filepath.Join(t.TempDir(), "record"), slog.New(slog.DiscardHandler))
}

func newEmptyCluster(t *testing.T) cluster {
	_, c := membertest.New(t)
	return cluster{c, map[string]*connections.Recorder{manager: newRecord(t), worker: newRecord(t)}}
}

func newCluster(t *testing.T) cluster {
	c := newEmptyCluster(t)
	c.deploy(t)
	return c
}

func (c cluster) deploy(t *testing.T) {
	for _, name := range []string{"shop_web", "shop_db", "ops_backup"} {
		s := &store.Service{SpecVersion: 1}
		stack, _, _ := strings.Cut(name, "_")
		s.ID, s.Spec.Name, s.Spec.Labels = name, name, map[string]string{store.StackLabel: stack}
		if stack == "shop" {
			s.Spec.Labels[label.Policy] = "audit"
		}
		task := membertest.RunningTask(s, 1)
		task.ID, task.NodeID = name, manager
		if name == "shop_web" {
			task.NodeID, s.Spec.Labels[label.AllowFrom] = worker, "192.0.2.0/24:9000, unused"
			s.Spec.Labels[label.HTTPHost] = "shop.example"
			s.Spec.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80}, {TargetPort: 9000}}}
		}
		c.Create(t, s, task)
	}
}

func (c cluster) Nodes() http.RoundTripper { return c }

func (c cluster) RoundTrip(r *http.Request) (*http.Response, error) {
	w, mux := httptest.NewRecorder(), http.NewServeMux()
	if own := c.records[r.URL.Host]; own != nil {
		Register(mux, own, func() {})
	}
	mux.ServeHTTP(w, r)
	return w.Result(), nil
}

// saw adds connections to the record of a node. Both ends are written as in labels.
func (c cluster) saw(node, from, to string) {
	sources, _ := policy.ParseFrom(from)
	rules, _ := policy.ParseTo(to)
	for _, r := range rules {
		k := connections.Key{From: sources[0].Peer, To: r.Peer, Protocol: r.Ports.Protocol, Port: r.Ports.First, Lookup: r.Ports.Protocol == 0}
		c.records[node].Merge([]connections.Entry{{Key: k, First: time.Now(), Last: time.Now()}})
	}
}

// suggest asks as a new manager, whose own record is empty.
func (c cluster) suggest(t *testing.T, since time.Time) policyapi.Suggestion {
	t.Helper()
	got, err := Suggest(t.Context(), c, newRecord(t), "shop", since)
	if err != nil {
		t.Fatal(err)
	}
	return got
}

// ofStack is the cluster for a deployer of one stack.
type ofStack struct {
	cluster
	stack string
}

func (c ofStack) Store() *store.Store {
	return c.cluster.Store().Within(scope.Scope{User: access.User{Role: access.Deployer, Stacks: []string{c.stack}}})
}

func TestSuggest(t *testing.T) {
	c := newCluster(t)
	c.saw(worker, "shop_web", "shop_db:5432 shop_db:5433 shop_db:icmp pay.example:443 pay.example mx.example [2001:db8::1]:53/udp")
	c.saw(worker, "outside", "shop_web:80 shop_web:3000 shop_web:9000")
	c.saw(manager, "ops_backup", "shop_db:5432")
	c.saw(worker, "shop_db", "forged.example:443")
	c.saw(worker, "shop_web", "*.example:443 192.0.2.0/24:22")
	got := c.suggest(t, time.Time{})
	want := []policyapi.SuggestedLabels{
		{Name: "db", From: "ops_backup:5432, web:icmp, web:5432-5433", To: "none", Notes: []string{
			"Left out: shop_db -> forged.example, 443/tcp (only node2 reports it, and its tasks do not confirm that).",
			"ops_backup is not in this stack. If it gets rules, they must allow shop_db.",
		}},
		{Name: "web", From: "192.0.2.0/24:9000, outside:80, http-proxy", To: "db:icmp, db:5432-5433, [2001:db8::1]:53/udp, pay.example:443", Notes: []string{
			"Left out: outside -> shop_web, 9000/tcp (the port is only open to some addresses).",
			"Left out: shop_web -> *.example, 443/tcp (no rule can name that peer).",
			"Left out: shop_web -> 192.0.2.0/24, 22/tcp (no rule can name that peer).",
			"Looked up mx.example without connecting. The lookup fails unless a rule has the name.",
		}},
	}
	if diff := cmp.Diff(want, got.Services); diff != "" || len(got.Gaps) != 2 {
		t.Error(diff, got.Gaps)
	}
	own, err := Suggest(t.Context(), ofStack{c, "shop"}, newRecord(t), "shop", time.Time{})
	if diff := cmp.Diff(want, own.Services); diff != "" || err != nil {
		t.Error("for a user of the stack:", diff, err)
	}
	for _, name := range []string{"shop", "shop_db"} {
		if _, err := Suggest(t.Context(), ofStack{c, "ops"}, newRecord(t), name, time.Time{}); !errdefs.IsNotFound(err) {
			t.Errorf("%s for a user of another stack: got %v, want it not found", name, err)
		}
	}
	for name, want := range map[string]string{"ops": "audit mode", "ops_backup": "audit mode", "typo": "no stack or service"} {
		if _, err := Suggest(t.Context(), c, newRecord(t), name, time.Time{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", name, err, want)
		}
	}
}

func TestRecordOutlivesItsNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		go Copy(t.Context(), c.records[manager], c)
		c.saw(worker, "shop_web", "early.example:443")
		time.Sleep(2*copyInterval + time.Second)
		later := time.Now()
		c.saw(worker, "shop_web", "late.example:443")
		time.Sleep(copyInterval)
		synctest.Wait()
		delete(c.records, worker)
		for since, want := range map[time.Time]string{{}: "early.example:443, late.example:443", later: "late.example:443"} {
			if got := c.suggest(t, since); got.Services[1].To != want || len(got.Gaps) != 2 || !strings.Contains(got.Gaps[0], "node2") {
				t.Errorf("got %+v, want %s and gaps for node2 and the unseen db", got, want)
			}
		}
	})
}

func TestCopyBeginsWithAuditMode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newEmptyCluster(t)
		go Copy(t.Context(), c.records[manager], c)
		time.Sleep(time.Hour + time.Second)
		c.deploy(t)
		c.saw(worker, "shop_web", "late.example:443")
		time.Sleep(copyInterval)
		if got := c.records[manager].Learned(time.Time{}).Entries; len(got) != 1 {
			t.Errorf("the manager has %+v, want the worker's connection", got)
		}
	})
}

func TestDenied(t *testing.T) {
	c := newCluster(t)
	c.records[manager].Lookup(&policy.Workload{Kind: policy.Service, Name: "shop_db"}, "a.example", true)
	c.records[worker].Lookup(&policy.Workload{Kind: policy.Service, Name: "shop_web"}, "b.example", true)
	c.records[worker].Record(nil, 1)
	got := Denied(t.Context(), c, "shop_web")
	if len(got.Denials) != 1 || got.Denials[0].To != "b.example" || got.Denials[0].Node != "node2" || len(got.Gaps) != 1 {
		t.Errorf("got %+v, want the lookup on node2, and its lost event", got)
	}
}
