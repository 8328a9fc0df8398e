package services_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/web/traefik/stored"
	"github.com/meshd/meshd/orchestrator/store"
)

// Translated routes follow the swarm's setting, other services and upgrades.
func TestLabelsForTraefik(t *testing.T) {
	r := apitest.New(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	var loop sync.WaitGroup
	loop.Go(func() { stored.NewLoop(r.Control.Store(), r.Control, slog.New(slog.DiscardHandler)).Run(ctx) })
	defer loop.Wait()
	defer cancel()

	service := func(name string, labels ...string) (s swarm.ServiceSpec) {
		s.Name, s.Labels, s.TaskTemplate.ContainerSpec = name, map[string]string{"traefik.enable": "true"}, &swarm.ContainerSpec{Image: "nginx"}
		for _, l := range labels {
			k, v, _ := strings.Cut(l, "=")
			s.Labels["traefik.http."+k] = v
		}
		return s
	}
	inspect := func(name string) swarm.Service {
		return apitest.Decode[swarm.Service](r.Do("GET", "/services/"+name, nil))
	}
	update := func(name string) string {
		return fmt.Sprintf("/services/%s/update?version=%d", name, inspect(name).Version.Index)
	}
	await := func(name, setting, want string) {
		t.Helper()
		if r.Control.Store().Await(ctx, func(v *store.View) bool {
			return v.ServiceByName(name).Spec.Labels["mesh.http.traefik-1."+setting] == want
		}) != nil {
			t.Fatalf("%s has the labels %v, want %s=%s", name, inspect(name).Spec.Labels, setting, want)
		}
	}
	r.Create(&store.Node{Node: swarm.Node{ID: "of-level-1"}})

	shop := service("shop", "routers.shop.rule=Host(`a.example`)", "routers.shop.middlewares=office")
	r.Do("POST", "/services/create", shop).Want(201, "")
	old := &store.Service{Service: swarm.Service{ID: "oldid", Spec: service("old", "routers.old.rule=Host(`b.example`)", "routers.old.entrypoints=vpn")}}
	old.Spec.Labels["mesh.http.traefik-1.host"] = "b.example" // level 1 ignored the entry point
	r.Create(old)
	await("old", "allow", "0.0.0.0/32")
	await("shop", "host", "") // the swarm's setting is off

	r.Change(func(tx *store.Tx) error {
		next := *tx.Cluster()
		next.Spec.Labels, next.Level = map[string]string{"mesh.traefik": "on"}, store.LevelKinds
		tx.Update(&next)
		return nil
	})
	await("shop", "allow", "0.0.0.0/32")
	blog := service("blog", "routers.all.rule=Host(`c.example`)", "routers.login.rule=Host(`c.example`) && PathPrefix(`/login`)", "routers.login.middlewares=x@file")
	r.Do("POST", "/services/create", blog).Want(400, "newer meshd on all nodes")
	r.Change(func(tx *store.Tx) error {
		for _, n := range tx.Nodes() {
			next := *n
			next.Description = store.WithVersion(n.Description, "new")
			tx.Update(&next)
		}
		return nil
	})
	await("shop", "block", "true")
	r.Do("POST", "/services/create", blog).Want(201, "is closed")

	r.Do("POST", "/services/create", service("edge", "middlewares.office.ipallowlist.sourcerange=192.0.2.0/24")).Want(201, "")
	await("shop", "allow", "192.0.2.0/24")
	readEarlier := update("shop") // as by "docker stack deploy"
	r.Do("POST", update("edge"), service("edge", "middlewares.office.ipallowlist.sourcerange=192.0.2.7")).Want(200, "")
	await("shop", "allow", "192.0.2.7")
	r.Do("POST", readEarlier, shop).Want(200, "")
	r.Do("DELETE", "/services/edge", nil).Want(200, "")
	await("shop", "block", "true")
	r.Control.Store().View(func(v *store.View) {
		if found := fmt.Sprint(spec.TraefikProblems(v)); !strings.Contains(found, `no service defines "office"`) {
			t.Errorf("problems %s, want the missing middleware", found)
		}
	})

	r.Do("POST", "/services/create", service("pause", "routers.pause.rule=Host(`a.example`)", "routers.pause.priority=999")).Want(201, "")
	await("shop", "host", "")
	r.Create(&store.Node{Node: swarm.Node{ID: "joining"}})
	r.Do("DELETE", "/services/pause", nil).Want(200, "")
	await("shop", "block", "true")
}
