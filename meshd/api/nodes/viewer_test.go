package nodes_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/access/credential"
	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/engine/enginetest"
	"github.com/meshd/meshd/orchestrator/store"
)

func taskOf(r *apitest.Rig, stack string) *apitest.Rig {
	as, socket := *r, filepath.Join(r.T.TempDir(), "s")
	enginetest.Serve(r.T, socket, func(ctx context.Context, l net.Listener) error { return r.Server.Serve(api.ForViewers(ctx, stack), l) })
	as.Client = apitest.ClientOf(socket)
	return &as
}

func TestWhatTasksSee(t *testing.T) {
	r := newRig(t)
	shop, edge := taskOf(r, "shop"), taskOf(r, "edge")
	shop.Do("GET", "/services/blog_web", nil).Want(200, "blog_web")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	req, _ := http.NewRequestWithContext(ctx, "GET", "http://docker/events", nil)
	events, err := shop.Client.Do(req)
	if err != nil || events.StatusCode != 200 {
		t.Fatal(events, err)
	}
	defer events.Body.Close()
	r.Change(func(tx *store.Tx) error {
		_, err := credential.Issue(tx, store.Credential{ID: "ci", Name: "ci", Role: "deployer", Stacks: []string{"shop"}, Expires: time.Now().Add(time.Hour)}, "")
		return err
	})
	r.Change(func(tx *store.Tx) error { tx.Remove(tx.Credential("ci")); return nil })
	if io.Copy(io.Discard, events.Body); ctx.Err() != nil {
		t.Error("the stream with the events of all stacks is still open")
	}
	shop.Do("GET", "/services/blog_web", nil).Want(404, "not found")
	shop.Do("GET", "/services/shop_web", nil).Want(200, "shop_web")
	edge.Do("GET", "/services/blog_web", nil).Want(200, "blog_web")
	edge.Do("DELETE", "/services/blog_web", nil).Want(403, "a task of edge is viewer")
	edge.Do("POST", "/containers/create", "{}").Want(403, "role admin")
	r.Node.SetState(swarm.LocalNodeStateActive, nil)
	for _, path := range []string{"/info", "/version", "/events", "/networks", "/containers/json"} {
		edge.Do("GET", path, nil).Want(503, "node.role==manager")
	}
}

func TestLabelThatWouldNotLimitIsRefused(t *testing.T) {
	r := apitest.New(t)
	create := func(service, container, mount string) apitest.Response {
		return r.Do("POST", "/services/create",
			fmt.Sprintf(`{"Name":"a","Labels":{%s},"TaskTemplate":{"ContainerSpec":{"Image":"a","Labels":{%s},"Mounts":[{"Target":"/a",%s}]}}}`, service, container, mount))
	}
	const viewer, socket = `"mesh.api":"viewer"`, `"Type":"bind","Source":"/var/run/docker.sock"`
	create(viewer, "", socket).Want(400, "deploy.labels")
	for _, role := range []string{"", "Viewer", "admin"} {
		create("", `"mesh.api":"`+role+`"`, socket).Want(400, "the only role")
	}
	for _, other := range []string{`"mesh.engine-socket":"true"`, `"mesh.privileged":"true"`, `"mesh.privileged":"pid"`} {
		create("", viewer+","+other, socket).Want(400, "full access")
	}
	for _, source := range []string{"/", "/run", "/var/run/", "/etc/../run", "/var/run/meshd", "/run/meshd/meshd.sock"} {
		create("", viewer, `"Type":"bind","Source":"`+source+`"`).Want(400, "full access")
	}
	create("", viewer, `"Type":"volume","VolumeOptions":{"DriverConfig":{"Options":{"o":"bind","device":"/run"}}}`).Want(400, "full access")
	create(viewer, viewer, socket).Want(201, "ID")
}
