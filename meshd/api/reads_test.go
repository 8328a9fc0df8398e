package api_test

import (
	"bufio"
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/meshd/api/spec/spectest"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/feature"
	"github.com/meshd/meshd/meshd/features/web"
	"github.com/meshd/meshd/meshd/observe"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/measure"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/logs"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
)

func reader(role access.Role, stacks ...string) access.User {
	return access.User{Name: "rita", Role: role, Stacks: stacks}
}

// objectsOfStack returns an object of many kinds. Each has the name STACK_x and the ID STACKid.
func objectsOfStack(t testing.TB, stack string) []store.Object {
	id, name := stack+"id", swarm.Annotations{Name: stack + "_x", Labels: map[string]string{store.StackLabel: stack}}
	s, n, secret, config := &store.Service{SpecVersion: 1}, &store.Network{Ready: true}, &store.Secret{}, &store.Config{}
	s.Spec = *spectest.With(t, `{"Mode":{"Replicated":{"Replicas":1}},"TaskTemplate":{"Networks":[{"Target":"`+id+`"}]}}`)
	s.ID, n.ID, secret.ID, config.ID = id, id, id, id
	s.Spec.Annotations, n.Spec.Annotations, secret.Spec.Annotations, config.Spec.Annotations = name, name, name, name
	config.Spec.Data, s.Spec.TaskTemplate.ContainerSpec.Labels = []byte("data"), name.Labels
	task := membertest.RunningTask(s, 1)
	task.ID, task.NetworksAttachments = id, []swarm.NetworkAttachment{{Network: swarm.Network{ID: "sharedid"}}}
	return []store.Object{s, n, secret, config, task, &store.Spec{ServiceID: id, Number: 1, Template: s.Spec.TaskTemplate}, membertest.OwnedVolume(name.Name, name.Name)}
}

// addDevices adds a device of each stack's deployer, and two that reach more than shop.
func addDevices(tx *store.Tx) {
	g := &store.Gateway{Gateway: protocol.Gateway{Entry: "node1id", PrivateKey: make([]byte, 32)}, Host: "sesame.example"}
	g.Range.Prefix = netip.MustParsePrefix("10.160.0.0/18")
	tx.Create(g)
	for user, d := range map[string]protocol.Device{
		"deployer-shop":  {Name: "shop-pc", Stacks: []string{"shop"}},
		"deployer-zebra": {Name: "zebra-pc", Stacks: []string{"zebra"}},
		"deployer":       {Name: "both", Stacks: []string{"shop", "zebra"}},
		"admin":          {Name: "wide", Stacks: []string{"shop"}, Networks: []string{"zebra_x"}},
	} {
		d.ID, d.Addr = d.Name, g.Range.At(9)
		tx.Create(&store.Device{Device: d, User: user})
	}
	for _, n := range tx.Nodes() {
		next := *n
		next.Description.Engine.Plugins = append(slices.Clip(n.Description.Engine.Plugins), store.Plugin(capability.EBPF))
		tx.Update(&next)
	}
}

// twoRoutes is a proxy with a route of each stack.
type twoRoutes struct{ web.Machine }

func (twoRoutes) Status(context.Context, *url.URL) (routing.Status, error) {
	return routing.Status{
		Routes: []routing.Route{{Service: "shopid"}, {Service: "zebraid"}}, Problems: []routing.Problem{{Service: "zebraid"}},
	}, nil
}

// shopAndZebra returns a cluster with these two stacks, which share a network.
func shopAndZebra(t *testing.T, change ...func(*api.Config)) *apitest.Rig {
	r := apitest.New(t, append(change, func(c *api.Config) {
		c.Features = append(feature.List{{Routes: web.Feature(twoRoutes{}).Routes}}, c.Features...)
	})...)
	shared := &store.Network{Ready: true}
	shared.ID, shared.Spec.Name = "sharedid", "shared"
	r.Create(shared)
	subject := func(stack string) store.Subject {
		return store.Subject{Kind: store.KindService, ID: stack + "id", Name: stack + "_x", Stack: stack}
	}
	for stack, other := range map[string]string{"shop": "zebra", "zebra": "shop"} {
		r.Create(objectsOfStack(t, stack)...)
		r.Create(&store.Stack{Name: stack, Networks: []string{shared.ID}}, &store.Problem{
			ID: store.NewID(), Subject: subject(stack), Cause: stack, Advice: stack, Output: stack, Effects: []store.Effect{{Subject: subject(other), Says: other}},
		})
	}
	r.Change(func(tx *store.Tx) error {
		c := *tx.Cluster()
		c.Spec.Labels = map[string]string{label.PolicyOfStack + "zebra": "deny", label.PolicyOfStack + "shop": "deny"}
		c.Spec.CAConfig.ExternalCAs = []*swarm.ExternalCA{{URL: "https://sesame.example"}}
		tx.Update(&c)
		addDevices(tx)
		return nil
	})
	r.Control.Revoked = []string{"service/zebra_x", "stack/zebra", "device/zebra-pc"}
	r.Engine.Past = []string{`{"Type":"container","Action":"exec_start: sesame","timeNano":2000000000}`}
	r.Engine.Networks[1]["Name"] = "zebra_local"
	node := http.NewServeMux()
	var samples []measure.Sample
	for _, to := range []string{"shop_x", "zebra_x"} {
		for _, k := range []measure.Key{{Service: to, Caller: "shop_x"}, {Service: to, Caller: "zebra_x"}, {Service: to, Host: to}} {
			samples = append(samples, measure.Sample{Key: k, Seconds: 50})
		}
	}
	node.HandleFunc("/mesh/net/requests", func(w http.ResponseWriter, _ *http.Request) { wire.Reply(w, 200, samples) })
	node.HandleFunc("/mesh/net/activity", func(w http.ResponseWriter, _ *http.Request) {
		clients := []observe.Client{{Service: "shopid"}, {Service: "zebraid"}}
		wire.Reply(w, 200, observe.Activity{Samples: samples, Traffic: []observe.Traffic{{Service: "shop_x", Clients: clients}, {Service: "zebra_x", Clients: clients}}})
	})
	logs.RegisterSearch(node, func(_ context.Context, q logs.Query, found func([]logs.Service) error, emit func(logs.Entry) error) error {
		found(nil)
		for _, stack := range []string{"shop", "zebra"} { // both have had a service with this name
			if q.Selects(logs.Service{ID: "removed", Name: "shop_x", Stack: stack}) {
				emit(logs.Entry{Line: logs.Line{Data: []byte(stack)}})
			}
		}
		return nil
	})
	server := httptest.NewServer(node)
	t.Cleanup(server.Close)
	r.Control.Tunnels = membertest.Tunnels{"node1id": server.Listener.Addr().String()}
	return r
}

// readOnce returns the status and the body of a response. It stops after the first event for the dashboard.
func readOnce(r *apitest.Rig, path string) string {
	res, err := r.Client.Get("http://docker" + path)
	if err != nil {
		r.T.Error(err)
		return ""
	}
	defer res.Body.Close()
	lines := []string{res.Status}
	for in := bufio.NewReader(res.Body); ; {
		line, err := in.ReadString('\n')
		if lines = append(lines, line); err != nil || strings.HasPrefix(line, "data:") {
			return strings.Join(lines, " ")
		}
	}
}

func untilNow() string { return fmt.Sprintf("since=1&until=%.6f", float64(time.Now().UnixMicro())/1e6) }

func TestNoRouteShowsAnotherStack(t *testing.T) {
	r := shopAndZebra(t)
	shop, query := r.As(reader(access.Deployer, "shop", "blog")), "?verbose=1&stdout=1&status=1&"+untilNow()
	for _, rt := range r.Server.Routes() {
		pattern, reads := strings.CutPrefix(strings.Replace(rt.String(), "**", "*", 1), "GET ")
		if !reads || pattern == "/mesh/dashboard/activity" || strings.HasPrefix(pattern, "/distribution") { // see below; asks a registry
			continue
		}
		targets := []string{pattern + query}
		if !strings.Contains(pattern, "*") {
			targets = []string{pattern + query + "&service=*", pattern + query + "&stack=*", pattern + query + "&name=*", pattern + query + "&node=*", pattern + query}
		}
		for _, target := range targets {
			read := func(ref string) string { return readOnce(shop, strings.Replace(target, "*", ref, 1)) }
			for _, ref := range []string{"shop", "shop_x", "shared", "ingress", "node1", "zeb"} {
				if got := read(ref); strings.Contains(got, "zebra") || strings.Contains(got, "sesame") || strings.Contains(got, "SWMTKN") || got[:3] == "500" {
					t.Errorf("%s, %s: %s", target, ref, got)
				}
			}
			for _, suffix := range []string{"", "_x", "id"} { // errors repeat the name
				got, want := read("zebra"+suffix), read("okapi"+suffix)
				if got[:3] != want[:3] || strings.Count(got, "zebra") != strings.Count(want, "okapi") {
					t.Errorf("%s: got %s, want the same as for a missing object: %s", target, got, want)
				}
			}
		}
	}
}

func TestViewersReadTheirStacks(t *testing.T) {
	r := shopAndZebra(t)
	r.Change(func(tx *store.Tx) error { // or no node is asked for requests
		s := *tx.Service("shopid")
		s.Spec.Labels = map[string]string{store.StackLabel: "shop", label.Protocol: "80/http"}
		tx.Update(&s)
		return nil
	})
	shop, all := r.As(reader(access.Viewer, "shop")), r.As(reader(access.Viewer))
	for _, path := range []string{
		"/services", "/tasks", "/networks", "/networks/shared?verbose=1", "/secrets", "/configs", "/events?" + untilNow(), "/mesh/logs?service=shop_x",
		"/mesh/problems", "/mesh/usage", "/mesh/http", "/mesh/policy", "/mesh/dashboard/live", "/mesh/dashboard/live?node=node1", "/mesh/dashboard/activity",
		"/mesh/requests", "/mesh/devices",
	} {
		var both sync.WaitGroup // clients share some results
		for _, user := range []*apitest.Rig{shop, all} {
			both.Go(func() {
				if got := readOnce(user, path); !strings.Contains(got, "shop") || strings.Contains(got, "zebra") != (user == all) || strings.Contains(got, "sesame") {
					t.Errorf("%s, with all stacks %t: %s", path, user == all, got)
				}
			})
		}
		both.Wait()
	}
	r.As(reader(access.Viewer, "zebra")).Do("GET", "/mesh/policy/revocations?name=stack/zebra", nil).Want(200, "zebra_x")
	shop.Do("GET", "/mesh/stacks/shop/history", nil).Want(200, "")
	shop.Do("GET", "/mesh/stacks/shop/history?diff=1", nil).Want(403, "--role")
	shop.Do("GET", "/metrics", nil).Want(403, "viewer of all stacks")
	all.Do("GET", "/metrics", nil).Want(200, "meshd_up")
	all.Do("GET", "/networks/bridge", nil).Want(200, "bridgeid")
	for path, want := range map[string]string{ // with the lists above, these are the requests of Traefik and Prometheus
		"/_ping": "OK", "/version": "ApiVersion", "/nodes": "node2", "/nodes/node1id": "node1", `/networks?filters={"scope":["swarm"]}`: "ingress",
		`/tasks?filters={"service":["shopid"],"desired-state":["running"]}`: "shared",
	} {
		shop.Do("GET", "/v1.44"+path, nil).Want(200, want)
	}
	for role, want := range map[access.Role]string{access.Viewer: "", access.Operator: "", access.Deployer: "data"} {
		if got := apitest.Decode[swarm.Config](r.As(reader(role)).Do("GET", "/configs/shop_x", nil).Want(200, "")); string(got.Spec.Data) != want {
			t.Errorf("%s reads the data %q, want %q", role, got.Spec.Data, want)
		}
	}
}

func TestViewerFollowsEvents(t *testing.T) {
	r := shopAndZebra(t)
	res, err := r.As(reader(access.Viewer, "shop")).Client.Get("http://docker/events")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	r.Do("DELETE", "/services/zebra_x", nil).Want(200, "")
	r.Do("DELETE", "/services/shop_x", nil).Want(200, "")
	if got, err := bufio.NewReader(res.Body).ReadString('\n'); !strings.Contains(got, "shop_x") {
		t.Errorf("the first event is %q, %v; want the removal of shop_x", got, err)
	}
}

func TestPasswordsInLabels(t *testing.T) {
	const prefix, key = "traefik.http.middlewares.m.", "traefik.http.middlewares.m.plugin.jwt.key"
	r, s := apitest.New(t), objectsOfStack(t, "shop")[0].(*store.Service)
	s.Spec.Labels = map[string]string{key: "sesame", "mesh.http.users": "sesame"}
	r.Create(s)
	labels := func(u access.User, agent string) map[string]string {
		return apitest.Decode[[]swarm.Service](r.As(u).Do("GET", "/services", nil, "User-Agent", agent))[0].Spec.Labels
	}
	if got := labels(reader(access.Viewer), "curl"); got[key] != "(hidden)" || got["mesh.http.users"] != "(hidden)" {
		t.Errorf("a viewer gets %v, want no password", got)
	}
	if got := labels(reader(access.Viewer), "Traefik 3.6"); got[key] != "" || !strings.HasSuffix(got[prefix+"basicauth.users"], ":{SHA}!") {
		t.Errorf("Traefik gets %v, want a middleware that admits nobody", got)
	}
	if got := labels(access.User{Role: access.Viewer, Task: true}, "Traefik 3.6"); got[key] != "sesame" || got["mesh.http.users"] != "(hidden)" {
		t.Errorf("a task gets %v, want only the password for Traefik", got)
	}
	if got := labels(reader(access.Operator), "curl"); !maps.Equal(got, s.Spec.Labels) {
		t.Errorf("an operator gets %v, want a spec that can be sent back", got)
	}
	r.As(reader(access.Viewer)).Do("GET", `/services?filters={"label":["mesh.http.users=guess"]}`, nil).Want(403, "--role operator")
}

// BenchmarkRestrictedUser reports the time of a user's request as a multiple of an admin's, with 1,000 stacks. The two take turns.
func BenchmarkRestrictedUser(b *testing.B) {
	r := apitest.New(b)
	for i := range 1000 {
		r.Create(objectsOfStack(b, fmt.Sprint("s", i))...)
	}
	const own = `?filters={"label":["` + store.StackLabel + `=s500"]}`
	for _, u := range []access.User{reader(access.Deployer, "s500"), reader(access.Viewer, "s500"), reader(access.Viewer)} {
		rigs := []*apitest.Rig{r.As(reader(access.Admin)), r.As(u)}
		for _, c := range [][2]string{
			{"services", "/services"}, {"stack-services", "/services" + own}, {"stack-tasks", "/tasks" + own}, {"stack-networks", "/networks" + own},
			{"service", "/services/s500_x"}, {"secret", "/secrets/s500_x"}, {"scale", ""}, {"update", ""},
		} {
			if c[1] == "" && u.Role == access.Viewer {
				continue
			}
			b.Run(fmt.Sprint(u.Role, u.Stacks, "/", c[0]), func(b *testing.B) {
				var took [2][]time.Duration
				for b.Loop() {
					for i, rig := range rigs {
						rig.T = b
						s, began := r.Control.Service("s500_x").Service, time.Now()
						if c[0] == "update" {
							s.Spec.UpdateConfig = &swarm.UpdateConfig{Parallelism: uint64(i + 1)}
						}
						if s.Spec.Mode.Replicated = (&swarm.ReplicatedService{Replicas: new(uint64(i + 1))}); c[1] == "" {
							rig.Do("POST", fmt.Sprint("/services/s500id/update?version=", s.Version.Index), s.Spec).Want(200, "")
						} else {
							rig.Do("GET", c[1], nil).Want(200, "s500")
						}
						took[i] = append(took[i], time.Since(began))
					}
				}
				median := func(all []time.Duration) float64 { slices.Sort(all); return float64(all[len(all)/2]) }
				b.ReportMetric(median(took[1]), "ns/op")
				b.ReportMetric(median(took[1])/median(took[0]), "user/admin")
			})
		}
	}
}

// "compose down" waits for them.
func TestTasksOfRemovedServicesStayVisible(t *testing.T) {
	r := shopAndZebra(t)
	user := r.As(reader(access.Deployer, "shop"))
	for id, status := range map[string]int{"shopid": http.StatusOK, "zebraid": http.StatusNotFound} {
		r.Do("DELETE", "/services/"+id, nil).Want(http.StatusOK, "")
		user.Do("GET", "/tasks/"+id, nil).Want(status, "")
	}
}
