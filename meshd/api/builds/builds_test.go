package builds_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshd/meshd/meshd"
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/engine/enginetest"
	"github.com/meshd/meshd/meshd/features/images"
	"github.com/meshd/meshd/orchestrator/images/transfer"
	"github.com/meshd/meshd/orchestrator/store"
)

const sessionHeader = "X-Docker-Expose-Session-Uuid"

func deployer(stack string) access.User {
	return access.User{Name: "ci", Role: access.Deployer, Stacks: []string{stack}}
}

// newRig returns a server whose engine answers with the options and the session that it has understood.
func newRig(t *testing.T) *apitest.Rig {
	socket := filepath.Join(t.TempDir(), "engine")
	enginetest.Serve(t, socket, func(ctx context.Context, l net.Listener) error {
		s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			r.ParseForm()
			w.Header().Set(sessionHeader, r.Header.Get(sessionHeader))
			fmt.Fprint(w, r.Form)
		})}
		context.AfterFunc(ctx, func() { s.Close() })
		s.Serve(l)
		return nil
	})
	return apitest.New(t, func(c *api.Config) {
		c.Engine = socket
		c.Features = meshd.Machine{Images: images.Machine{Store: transfer.New(transfer.Config{})}}.Features()
	})
}

func TestRefusals(t *testing.T) {
	admin, hex := newRig(t), strings.Repeat("a", 64)
	r := admin.As(deployer("shop"))
	requests := []string{
		"POST /build", "POST /grpc", "POST /build/prune", "POST /build/cancel?id=1", "POST /images/load", "POST /images/create?fromImage=shop_web",
		"POST /images/shop_web/push", "GET /images/shop_web/get", "GET /images/json", "GET /images/blog_web/json", "GET /images/" + hex + "/json",
		"GET /images/shop_web@sha256:" + hex + "/json", "DELETE /images/nginx", "DELETE /images/shop_web:mesh-" + hex,
		"POST /images/blog_web/tag?repo=shop_web", "POST /images/shop_web/tag?repo=nginx", "POST /images/shop_web/tag?repo=shop_web&tag=mesh-" + hex,
	}
	for option := range strings.FieldsSeq(`t=nginx t=shop t=shop/web t=shop_a,nginx networkmode=host networkmode=blog_default networkmode=container:c
		networkmode=none&networkmode=host cgroupparent=x securityopt=x outputs=[{}] cachefrom=[1] ulimits=[{}] buildid=1 remote=upload-request future=1`) {
		requests = append(requests, "POST /build?t=shop_web&"+option)
	}
	for _, request := range requests {
		method, path, _ := strings.Cut(request, " ")
		if got := r.Do(method, path, nil); got.Status != 403 {
			t.Errorf("%s: got %d %s, want a refusal", request, got.Status, got.Body)
		}
		if !strings.Contains(path, "blog_default") { // it needs a real network
			admin.Do(method, path, nil).Want(200, "")
		}
	}
	for _, step := range []string{"offer", "upload"} {
		r.Do("POST", "/mesh/images/"+step+"?name=blog_web@sha256:"+hex, "{}").Want(403, "shop_web")
		r.Do("POST", "/mesh/images/"+step+"?name=shop_web@sha256:"+hex, "{}").Want(400, "no image")
	}
	r.Do("GET", "/containers/buildx_buildkit_default/json", nil).Want(403, "DOCKER_BUILDKIT=0")
	admin.As(access.User{Role: access.Operator}).Do("POST", "/build?t=shop_web", nil).Want(403, "deployer")
}

func TestWhatTheEngineGets(t *testing.T) {
	admin := newRig(t)
	r := admin.As(deployer("shop"))
	r.Do("POST", "/build?t=shop_web&cgroupparent=&ulimits=null&pull=false", "networkmode=host", "Content-Type", "application/x-www-form-urlencoded").
		Want(200, "map[forcerm:[1] pull:[1] t:[shop_web]]").Want(200, "access grant shop")
	r.Do("POST", `/build?t=shop_web&version=2&buildargs={"BUILDKIT_CACHE_MOUNT_NS":"stack-blog","BUILDKIT_SYNTAX":null}`, nil).
		Want(200, `{"BUILDKIT_CACHE_MOUNT_NS":"stack-shop","BUILDKIT_SYNTAX":"docker/dockerfile:1"}`)
	r.Do("POST", "/images/shop_web:1/tag?repo=docker.io/library/shop_web", nil).Want(200, "map[repo:[shop_web] tag:[latest]]")
	r.Do("DELETE", "/images/shop_web:1?force=1", nil).Want(200, "map[noprune:[1]]")
	r.Create(&store.Stack{Name: "shop", Images: []string{"*"}})
	r.Do("POST", "/build?t=shop_web", nil).Want(200, "map[forcerm:[1] t:[shop_web]]")
	r.Do("POST", "/build?t=shop_web&version=2", nil).Want(200, `{"BUILDKIT_CACHE_MOUNT_NS":"stack-shop"}`)

	session := func(r *apitest.Rig) string {
		return r.Do("POST", "/session", nil, sessionHeader, "one").Want(200, "").Header.Get(sessionHeader)
	}
	own := session(r)
	if own == session(admin) || own == session(admin.As(deployer("blog"))) {
		t.Errorf("another user also gets the session %q", own)
	}
	r.Do("POST", "/build?t=shop_web&session=one", nil).Want(200, "session:["+own+"]")
}
