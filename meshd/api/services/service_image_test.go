package services_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestStackKeepsDigest(t *testing.T) {
	const platforms = `{"OS":"linux"}`
	pinned := "app:1@sha256:" + strings.Repeat("a", 64)
	body := func(image, platforms string) string {
		return fmt.Sprintf(`{"Name":"web","Labels":{"com.docker.stack.image":"app:1"},"TaskTemplate":{"ContainerSpec":{"Image":%q},"Placement":{"Platforms":[%s]}}}`, image, platforms)
	}
	for name, tt := range map[string]struct {
		image, platforms, failure, warning string
		kept                               bool
	}{
		"registry down":      {"app:1", "", "connection refused", "keeps its image sha256:aaa", true},
		"digest in the file": {pinned, "", "connection refused", "", true},
		"other tag":          {"app:2", "", "connection refused", "use their local image", false},
		"no credentials":     {"app:1", "", "no basic auth credentials", "no basic auth credentials", false},
		"service update":     {"app:1", platforms, "connection refused", "use their local image", false},
		"no lookup":          {"app:1", "", "", "", false},
	} {
		t.Run(name, func(t *testing.T) {
			r := apitest.New(t)
			r.Do("POST", "/services/create", body(pinned, platforms)).Want(201, "")
			if tt.failure != "" {
				r.Engine.Registry = func(w http.ResponseWriter) { wire.Reply(w, 500, map[string]string{"message": tt.failure}) }
				r.Do("GET", "/distribution/"+tt.image+"/json", nil).Want(500, tt.failure)
			}
			s := apitest.Decode[swarm.Service](r.Do("GET", "/services/web", nil))
			r.Do("POST", fmt.Sprintf("/services/web/update?version=%d", s.Version.Index), body(tt.image, tt.platforms)).Want(200, tt.warning)
			r.Control.Store().View(func(v *store.View) {
				if kept := v.Service(s.ID).SpecVersion == 1; kept != tt.kept {
					t.Errorf("the tasks stay: %t, want %t", kept, tt.kept)
				}
			})
		})
	}
}

func TestNewServiceBorrowsDigest(t *testing.T) {
	pinned := "app:1@sha256:" + strings.Repeat("a", 64)
	const body = `{"Name":%q,"TaskTemplate":{"ContainerSpec":{"Image":%q}}}`
	for failure, want := range map[string]string{"connection refused": pinned, "no basic auth credentials": "app:1"} {
		r := apitest.New(t)
		r.Do("POST", "/services/create", fmt.Sprintf(body, "old", pinned)).Want(201, "")
		r.Engine.Registry = func(w http.ResponseWriter) { wire.Reply(w, 500, map[string]string{"message": failure}) }
		r.Do("GET", "/distribution/app:1/json", nil).Want(500, failure)
		r.Do("POST", "/services/create", fmt.Sprintf(body, "new", "app:1")).Want(201, "may be outdated")
		r.Do("GET", "/services/new", nil).Want(200, `"`+want+`"`)
	}
}

func TestBorrowedDigestLeavesPlatformsAsSent(t *testing.T) {
	pinned := "app:1@sha256:" + strings.Repeat("a", 64)
	const body = `{"Name":%q,"TaskTemplate":{"ContainerSpec":{"Image":%q},"Placement":{"Platforms":[{"Architecture":%q}]}}}`
	r := apitest.New(t)
	r.Do("POST", "/services/create", fmt.Sprintf(body, "old", pinned, "amd64")).Want(201, "")
	r.Engine.Registry = func(w http.ResponseWriter) { wire.Reply(w, 500, map[string]string{"message": "connection refused"}) }
	r.Do("GET", "/distribution/app:1/json", nil).Want(500, "refused")
	r.Do("POST", "/services/create", fmt.Sprintf(body, "new", "app:1", "arm64")).Want(201, "")
	r.Do("GET", "/services/new", nil).Want(200, pinned).Want(200, `"Platforms":[{"Architecture":"arm64"}]`)
}
