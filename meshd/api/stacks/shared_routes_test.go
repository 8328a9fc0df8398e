package stacks_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/plan/exposure"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestSharedRoutesHaveTheSameGuards(t *testing.T) {
	r := apitest.New(t)
	r.Do(http.MethodPost, "/secrets/create", `{"Name":"key","Data":"eA=="}`).Want(201, "")
	service := func(name, guard string) (s swarm.ServiceSpec) {
		s.Name, s.TaskTemplate.ContainerSpec = name, &swarm.ContainerSpec{Image: "web"}
		s.Labels = map[string]string{"mesh.http.host": "a.test", "mesh.http.weight": "1"}
		if key, value, ok := strings.Cut(guard, "="); ok {
			s.Labels["mesh."+key] = value
		}
		return s
	}
	put := func(draft, name, guard string) apitest.Response {
		path := "/services/create"
		r.Control.Store().View(func(v *store.View) {
			if s := v.ServiceByName(name); s != nil {
				path = fmt.Sprintf("/services/%s/update?version=%d", name, s.Version.Index)
			}
		})
		return r.Do(http.MethodPost, draft+path, service(name, guard))
	}
	deploy := func(first, second string) apitest.Response {
		draft := report.DraftsPath + apitest.Decode[report.Draft](r.Do(http.MethodPost, report.DraftsPath+"create", `{"Name":"shop"}`)).ID
		put(draft, "a", first).Want(200, "")
		put(draft, "b", second).Want(200, "")
		return r.Do(http.MethodPost, draft+"/commit", nil)
	}
	wantMixed := func(want int) {
		t.Helper()
		r.Control.Store().View(func(v *store.View) {
			if got := exposure.MixedRoutes(v); len(got) != want {
				t.Errorf("mixed routes: %v, want %d", got, want)
			}
		})
	}
	put("", "a", "").Want(201, "")
	put("", "b", "").Want(201, "")
	for _, guard := range []string{
		"http.auth=key", "http.users=u:{SHA}" + strings.Repeat("a", 27) + "=", "http.forward-auth=login", "http.client-ca=key",
		"http.allow=10.0.0.0/8", "http.block=true", "http.publish=lo", "publish=lo",
	} {
		key, _, _ := strings.Cut("mesh."+guard, "=")
		put("", "a", guard).Want(400, key)
		deploy(guard, "").Want(400, key)
		wantMixed(0)
		deploy(guard, guard).Want(200, "")
		put("", "c", "").Want(400, key)
		deploy("", "").Want(200, "")
	}
	deploy("http.allow=10.0.0.0/8,192.0.2.1", "http.allow=192.0.2.1/32, 10.0.0.0/8").Want(200, "")

	r.Change(func(tx *store.Tx) error { // as an earlier version has stored it
		s := *tx.ServiceByName("b")
		s.Spec.Labels = service("b", "").Labels
		tx.Update(&s)
		return nil
	})
	wantMixed(1)
	put("", "b", "http.weight=2").Want(200, "")
	deploy("http.allow=10.0.0.0/8", "").Want(200, "")
	put("", "c", "").Want(400, "mesh.http.allow")
	put("", "b", "http.allow=10.0.0.0/8").Want(200, "")
	wantMixed(0)
}
