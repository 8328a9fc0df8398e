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
	"github.com/meshd/meshd/meshd/routing/traefik"
	"github.com/meshd/meshd/orchestrator/store"
)

// Translated routes follow the swarm's setting and other services.
func TestLabelsForTraefik(t *testing.T) {
	r := apitest.New(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	var loop sync.WaitGroup
	loop.Go(func() { traefik.NewLoop(r.Control.Store(), r.Control, slog.New(slog.DiscardHandler)).Run(ctx) })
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

	shop := service("shop", "routers.shop.rule=Host(`a.example`)", "routers.shop.middlewares=office")
	r.Do("POST", "/services/create", shop).Want(201, "")
	await("shop", "host", "") // the swarm's setting is off

	r.Change(func(tx *store.Tx) error {
		next := *tx.Cluster()
		next.Spec.Labels = map[string]string{"mesh.traefik": "on"}
		tx.Update(&next)
		return nil
	})
	blog := service("blog", "routers.all.rule=Host(`c.example`)", "routers.login.rule=Host(`c.example`) && PathPrefix(`/login`)", "routers.login.middlewares=x@file")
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
	r.Do("DELETE", "/services/pause", nil).Want(200, "")
	await("shop", "block", "true")
}

// A stored route may have the reduced form for the first proxy, which closes it.
func TestNewLeaderTranslatesStoredRoutes(t *testing.T) {
	r := apitest.New(t)
	s := &store.Service{}
	s.ID, s.Spec.Name, s.Spec.Labels = "shopid", "shop", map[string]string{
		"traefik.enable": "true", "traefik.http.routers.shop.rule": "Host(`a.example`) && Path(`/x`)",
		"mesh.http.traefik-1.host": "a.example", "mesh.http.traefik-1.path": "/x", "mesh.http.traefik-1.allow": "0.0.0.0/32",
	}
	r.Create(s)
	loop := traefik.NewLoop(r.Control.Store(), r.Control, slog.New(slog.DiscardHandler))
	r.Control.Store().View(loop.Reset)
	if _, err := loop.Round(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := r.Control.Service("shop").Spec.Labels; got["mesh.http.traefik-1.match"] != "exact" || got["mesh.http.traefik-1.allow"] != "" {
		t.Errorf("got the labels %v, want an open route for the exact path", got)
	}
}
