package nodes_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/h2"
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/meshd/features/forward/forwardapi"
	"github.com/meshd/meshd/orchestrator/store"
)

var deployer = access.User{Name: "ci", Role: access.Deployer, Stacks: []string{"shop"}}

// newRig returns a manager whose node checks nothing and echoes requests. Each container and its exec have the name of their service as ID.
func newRig(t *testing.T) *apitest.Rig {
	r := apitest.New(t)
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if exec, found := strings.CutPrefix(r.URL.Path, "/engine/exec/"); found {
			id, privileged := strings.CutSuffix(strings.TrimSuffix(exec, "/json"), "+privileged")
			fmt.Fprintf(w, `{"ContainerID":%q,"ProcessConfig":{"privileged":%t}}`, id, privileged)
			return
		}
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "%s [%s] [%s]", r.URL, r.Header.Get("Cookie"), body)
	}))
	t.Cleanup(node.Close)
	r.Control.Tunnels = membertest.Tunnels{"node1id": node.Listener.Addr().String()}
	for _, name := range []string{"shop_web", "shop_run", "shop_root", "shop_lost", "shop_far", "blog_web", "blog_run"} {
		stack, kind, _ := strings.Cut(name, "_")
		s := &store.Service{SpecVersion: 2}
		s.ID, s.Spec.Name, s.Spec.Labels = store.NewID(), name, map[string]string{store.StackLabel: stack}
		s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: "nginx"}
		task := membertest.RunningTask(s, 1)
		task.Status.ContainerStatus = &swarm.ContainerStatus{ContainerID: name}
		switch kind {
		case "run":
			task.OneOff = &store.OneOff{}
		case "root": // it is being replaced
			task.SpecVersion, task.DesiredState = 1, swarm.TaskStateShutdown
		case "lost":
			task.SpecVersion, task.Status.State = 1, swarm.TaskStateOrphaned
		case "far":
			task.NodeID = "node2id"
		}
		earlier := swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "nginx", CapabilityAdd: []string{"CAP_SYS_ADMIN"}}}
		r.Create(s, task, &store.Spec{ServiceID: s.ID, Number: 1, Template: earlier}, &store.Spec{ServiceID: s.ID, Number: 2, Template: s.Spec.TaskTemplate})
	}
	return r
}

const node = "/mesh/nodes/node1/v1.41"

func TestEachTargetIsChecked(t *testing.T) {
	r := newRig(t)
	ci, operator := r.As(deployer), r.As(access.User{Role: access.Operator})
	for _, route := range []string{
		"GET /containers/*/json", "POST /containers/*/exec", "POST /containers/*/attach", "POST /containers/*/wait", "POST /containers/*/resize",
		"POST /containers/*/kill", "GET /exec/*/json", "POST /exec/*/start", "POST /exec/*/resize",
	} {
		do := func(as *apitest.Rig, id string) apitest.Response {
			method, path, _ := strings.Cut(strings.Replace(route, "*", id, 1), " ")
			return as.Do(method, node+path, "{}")
		}
		do(ci, "shop_run").Want(200, "shop_run")
		do(ci, "shop_root").Want(403, "only an admin")
		for _, id := range []string{"blog_run", "shop_ru", "shop_far", "shop_lost"} {
			do(ci, id).Want(404, "No such")
		}
		do(operator, "shop_run").Want(403, "role deployer")
		do(r, "blog_run").Want(200, "/engine/v1.41/")
	}
	ci.Do("POST", node+"/containers/shop_web/kill", nil).Want(403, "one-off")
	ci.Do("POST", node+"/exec/shop_web+privileged/start", "{}").Want(403, "a privileged exec")
	ci.Do("GET", node+"/containers/shop_web/json", nil).Want(200, `{"Id":"shop_web"}`)
	for _, path := range []string{"/containers/shop_web/archive", "/v1.41/containers/blog_web/json", "/net/doctor"} {
		ci.Do("GET", node+path, nil).Want(403, "role admin")
	}
	ci.Do("GET", "/mesh/nodes/node1/net/check", nil).Want(403, "all stacks")
	operator.Do("GET", "/mesh/nodes/node1/net/check", nil).Want(200, "/mesh/net/check")
}

func TestNodeGetsOnlyWhatWasChecked(t *testing.T) {
	ci, exec := newRig(t).As(deployer), node+"/containers/shop_web/exec"
	ci.Do("POST", exec, `{"privileged":true}`).Want(403, "a privileged exec")
	ci.Do("POST", exec, `{} {"Privileged":true}`).Want(400, "invalid JSON")
	got := ci.Do("POST", exec, `{"Privileged":true,"PRIVILEGED":false,"Future":true,"Cmd":["id"]}`).Want(200, `"Cmd":["id"]`)
	if strings.Contains(string(got.Body), "true") {
		t.Errorf("the node got %s, want no field that is true", got.Body)
	}
	ci.Do("POST", node+"/containers/shop_run/kill?signal=INT", "a=b", "Cookie", "c=d").Want(200, "kill?signal=INT [] []")
}

func TestEachStreamOfForwardIsChecked(t *testing.T) {
	ci := newRig(t).As(deployer)
	conn, err := net.Dial("unix", ci.Socket)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	req, _ := http.NewRequest("POST", "http://meshd"+forwardapi.Path, nil)
	req.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {forwardapi.Protocol}}
	res, err := (&http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return conn, nil }}).RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	ci.Client.Transport = h2.NewTransport(&http.Transport{}, func(context.Context, string) (net.Conn, error) {
		return forwardapi.Upgraded{Conn: conn, Reader: res.Body}, nil
	})
	ci.Do("GET", forwardapi.Path+"/shop_web:80", nil).Want(200, "")
	ci.Do("POST", forwardapi.Path+"/blog_web:80", nil).Want(404, "not found")
	ci.Do("POST", forwardapi.Path+"/192.0.2.1:80", nil).Want(404, "not found")
	ci.Do("POST", forwardapi.Path+"/shop_root:80", nil).Want(403, "only an admin")
}
