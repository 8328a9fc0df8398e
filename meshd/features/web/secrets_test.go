package web

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

func secret(name string) *store.Secret {
	return &store.Secret{Secret: swarm.Secret{ID: name, Spec: swarm.SecretSpec{Annotations: swarm.Annotations{Name: name}, Data: []byte(name)}}}
}

// Any node may request secrets, so a manager returns only those that the HTTP labels of the swarm or a service refer to.
func TestOnlyNamedSecretsLeaveTheManagers(t *testing.T) {
	s, p := storetest.New()
	service := &store.Service{Service: swarm.Service{ID: "s1", Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{
		Name: "shop", Labels: map[string]string{"mesh.http.host": "shop.example.com", "mesh.http.auth": "users", "mesh.http.api.host": "api.example.com", "mesh.http.api.certificate": "tls"},
	}}}}
	cluster := &store.Cluster{}
	cluster.Spec.Labels = map[string]string{"mesh.acme.eab": "eab"}
	storetest.Create(t, s, p, secret("eab"), secret("users"), secret("tls"), secret("database"), service)
	s.View(func(v *store.View) {
		got := find(cluster, v.Services(), v.Secrets(), []string{"users", "tls", "database", "missing", "eab"})
		if names := slices.Sorted(maps.Keys(got)); !slices.Equal(names, []string{"eab", "tls", "users"}) || string(got["users"]) != "users" {
			t.Errorf("a node got %v", got)
		}
	})
}

// requestSecrets calls a manager's handler on behalf of a node.
func requestSecrets(t *testing.T, h http.HandlerFunc, node string, names []string) (status int, out reply) {
	t.Helper()
	body, err := json.Marshal(request{Names: names})
	if err != nil {
		t.Fatal(err)
	}
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, SecretsPath, strings.NewReader(string(body)))
	h(w, r.WithContext(rpc.WithPeer(t.Context(), certs.Identity{NodeID: node, Role: certs.RoleWorker})))
	if err := json.Unmarshal(w.Body.Bytes(), &out); err != nil {
		t.Fatalf("%d %.200s: %v", w.Code, w.Body, err)
	}
	return w.Code, out
}

// A node that leaves before its first session keeps its certificate.
func TestNodesThatLeftGetNoSecrets(t *testing.T) {
	synctest.Test(t, testNodesThatLeftGetNoSecrets)
}

func testNodesThatLeftGetNoSecrets(t *testing.T) {
	s, p := storetest.New()
	service := &store.Service{Service: swarm.Service{ID: "s1", Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{
		Name: "shop", Labels: map[string]string{"mesh.http.host": "shop.example.com", "mesh.http.auth": "users"},
	}}}}
	n := &store.Node{}
	n.ID = "worker"
	storetest.Create(t, s, p, secret("users"), service, n)
	h := handler(s)
	if status, got := requestSecrets(t, h, "worker", []string{"users"}); status != http.StatusOK || string(got.Data["users"]) != "users" {
		t.Errorf("a node of the swarm: %d %v", status, got)
	}
	storetest.Do(t, s, p, func(tx *store.Tx) { tx.Remove(tx.Node("worker")) })
	if status, got := requestSecrets(t, h, "worker", []string{"users"}); status != http.StatusForbidden || len(got.Data) != 0 {
		t.Errorf("a node that has left: %d %v", status, got)
	}
}

// A manager that has just started knows no nodes, and must not tell them that they are not in the swarm.
func TestManagerCatchesUpBeforeItRefuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, p := storetest.New()
		status := make(chan int)
		go func() {
			code, _ := requestSecrets(t, handler(s), "worker", nil)
			status <- code
		}()
		synctest.Wait()
		n := &store.Node{}
		n.ID = "worker"
		storetest.Create(t, s, p, n)
		if code := <-status; code != http.StatusOK {
			t.Errorf("status %d", code)
		}
	})
}

func TestManySecretsNeedSeveralReplies(t *testing.T) {
	s, p := storetest.New()
	n := &store.Node{}
	n.ID = "worker"
	storetest.Create(t, s, p, n)
	var missing []string
	labels := map[string]string{}
	for i := range 20 {
		large := secret(fmt.Sprint("secret", i))
		large.Spec.Data = make([]byte, limits.Secret)
		storetest.Create(t, s, p, large)
		missing = append(missing, large.ID)
		labels[fmt.Sprintf("mesh.http.r%d.host", i)] = fmt.Sprintf("host%d.example.com", i)
		labels[fmt.Sprintf("mesh.http.r%d.certificate", i)] = large.ID
	}
	storetest.Create(t, s, p, &store.Service{Service: swarm.Service{ID: "s1", Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "shop", Labels: labels}}}})
	h := handler(s)
	for len(missing) > 0 {
		status, got := requestSecrets(t, h, "worker", missing)
		if status != http.StatusOK || len(got.Data) == 0 {
			t.Fatalf("%d secrets are missing: %d", len(missing), status)
		}
		missing = slices.DeleteFunc(missing, func(name string) bool { return got.Data[name] != nil })
	}
}

func TestSecretsAreOutdatedAfterAChange(t *testing.T) {
	for stamp, want := range map[string]bool{"1": false, "2": true} {
		c := &secretCache{names: []string{"key"}, stamp: "1", fetched: time.Now(), fetching: true}
		if _, outdated := c.Of(make([]routing.Service, 1), routing.ACME{Binding: "key"}, stamp); outdated != want {
			t.Errorf("stamp %s: outdated is %v, want %v", stamp, outdated, want)
		}
	}
}

func TestRemovedSecrets(t *testing.T) {
	c, got := &secretCache{data: map[string][]byte{"users": {1}, "tls": {1}}, fetching: true}, map[string][]byte{}
	c.Of([]routing.Service{
		{Labels: map[string]string{"mesh.http.host": "a.example", "mesh.http.auth": "users", "mesh.http.certificate": "tls"}},
	}, routing.ACME{}, "0 1")
	if c.fillRemoved(got); fmt.Sprint(got) != "map[tls:[1] users:[]]" {
		t.Errorf("got %v, want the certificate and no users", got)
	}
}
