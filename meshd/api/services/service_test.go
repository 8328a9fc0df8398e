package services_test

import (
	"encoding/base64"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/spec/spectest"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

func TestServiceLifecycle(t *testing.T) {
	r := apitest.New(t)
	id := apitest.Decode[swarm.ServiceCreateResponse](r.Do("POST", "/v1.41/services/create", spectest.Web).Want(201, "ID")).ID
	s := apitest.Decode[swarm.Service](r.Do("GET", "/services/web", nil).Want(200, ""))
	if s.ID != id || *s.Spec.Mode.Replicated.Replicas != 1 || s.Spec.EndpointSpec.Ports[0].Protocol != "tcp" ||
		s.Spec.EndpointSpec.Mode != "vip" || s.Spec.TaskTemplate.Runtime != "container" || s.Spec.UpdateConfig != nil {
		t.Fatalf("stored: %+v", s)
	}
	full := apitest.Decode[swarm.Service](r.Do("GET", "/services/"+id[:8]+"?insertDefaults=true", nil).Want(200, ""))
	if full.Spec.UpdateConfig == nil || full.Spec.UpdateConfig.Parallelism != 1 || *full.Spec.TaskTemplate.ContainerSpec.StopGracePeriod != 10*time.Second {
		t.Fatalf("with defaults: %+v", full.Spec)
	}
	r.Do("POST", "/services/create", spectest.Web).Want(409, "service web already exists")
	r.Do("POST", "/services/create", strings.Replace(spectest.Web, `"web"`, `"web2"`, 1)).Want(400, "port '8080' is already in use by service 'web' ("+id+") as an ingress port; to share it, both need the label mesh.publish")
	r.Do("DELETE", "/services/web", nil).Want(200, "")
	r.Do("GET", "/services/web", nil).Want(404, "service web not found")
	r.Do("DELETE", "/services/web", nil).Want(404, "service web not found")
}

func TestServiceUpdate(t *testing.T) {
	r := apitest.New(t)
	auth := base64.URLEncoding.EncodeToString([]byte(`{"username":"u"}`))
	r.Do("POST", "/services/create", spectest.Web, "X-Registry-Auth", auth).Want(201, "")
	get := func() swarm.Service {
		return apitest.Decode[swarm.Service](r.Do("GET", "/services/web", nil).Want(200, ""))
	}
	update := func(spec swarm.ServiceSpec, query string) apitest.Response {
		return r.Do("POST", fmt.Sprintf("/services/web/update?version=%d%s", get().Version.Index, query), spec)
	}
	number := func() (out uint64) {
		r.Control.Store().View(func(v *store.View) { out = v.ServiceByName("web").SpecVersion })
		return out
	}

	s := get()
	r.Do("POST", "/services/web/update?version=x", s.Spec).Want(400, "version")
	r.Do("POST", "/services/web/update?version=1", s.Spec).Want(500, "update out of sequence")
	update(s.Spec, "&rollback=previous").Want(400, "does not have a previous spec")

	// The allocator writes to the service after the client has read it.
	storetest.Do(t, r.Control.Store(), r.Control, func(tx *store.Tx) {
		next := *tx.ServiceByName("web")
		next.Endpoint.VirtualIPs = []swarm.EndpointVirtualIP{{NetworkID: "n"}}
		tx.Update(&next)
	})
	s.Spec.Mode.Replicated.Replicas = new(uint64(5))
	r.Do("POST", fmt.Sprintf("/services/web/update?version=%d", s.Version.Index), s.Spec).Want(200, "Warnings")
	r.Do("POST", fmt.Sprintf("/services/web/update?version=%d", s.Version.Index), s.Spec).Want(500, "update out of sequence")
	if s = get(); number() != 1 || *s.Spec.Mode.Replicated.Replicas != 5 || *s.PreviousSpec.Mode.Replicated.Replicas != 1 {
		t.Fatalf("after scaling: version %d of the template, want 1: %+v", number(), s)
	}
	s.Spec.TaskTemplate.ForceUpdate++
	update(s.Spec, "").Want(200, "")
	if number() != 2 {
		t.Fatalf("after a forced update: version %d of the template, want 2", number())
	}
	s = get()
	s.Spec.TaskTemplate.ContainerSpec.Image = "nginx:2"
	update(s.Spec, "").Want(200, "")
	update(swarm.ServiceSpec{}, "&rollback=previous&registryAuthFrom=previous-spec").Want(200, "")
	s = get()
	if s.Spec.TaskTemplate.ContainerSpec.Image != "nginx" || s.UpdateStatus.State != swarm.UpdateStateRollbackStarted || number() != 4 {
		t.Fatalf("rolled back to %+v, version %d", s.Spec, number())
	}
	r.Control.Store().View(func(v *store.View) {
		for _, spec := range v.SpecsOf(s.ID) {
			if spec.RegistryAuth != auth {
				t.Errorf("version %d does not have the credentials", spec.Number)
			}
		}
	})
	s.Spec.Name = "other"
	update(s.Spec, "").Want(501, "renaming")
	s = get()
	s.Spec.Mode = swarm.ServiceMode{Global: &swarm.GlobalService{}}
	update(s.Spec, "").Want(501, "mode change")
	update(get().Spec, "&rollback=next").Want(400, "rollback")
}

func TestPortsInUpperCase(t *testing.T) {
	r := apitest.New(t)
	r.Do("POST", "/services/create", `{"Name":"a","TaskTemplate":{"ContainerSpec":{"Image":"nginx"}},"EndpointSpec":{"Ports":[{"TargetPort":53,"PublishedPort":53,"Protocol":"UDP","PublishMode":"Host"}]}}`).Want(201, "")
	p := apitest.Decode[swarm.Service](r.Do("GET", "/services/a", nil).Want(200, "")).Spec.EndpointSpec.Ports[0]
	if p.Protocol != "udp" || p.PublishMode != "host" {
		t.Errorf("stored as %+v", p)
	}
}

func TestNewCredentialsKeepTasks(t *testing.T) {
	r := apitest.New(t)
	r.Do("POST", "/services/create", spectest.Web).Want(201, "")
	s := apitest.Decode[swarm.Service](r.Do("GET", "/services/web", nil))
	auth := base64.URLEncoding.EncodeToString([]byte(`{"username":"u"}`))
	r.Do("POST", fmt.Sprintf("/services/web/update?version=%d", s.Version.Index), s.Spec, "X-Registry-Auth", auth).Want(200, "")
	r.Control.Store().View(func(v *store.View) {
		if got := v.Spec(s.ID, 1); v.ServiceByName("web").SpecVersion != 1 || got.RegistryAuth != auth {
			t.Fatalf("got %+v", got)
		}
	})
	r.Do("POST", "/services/create", `{"Name":"x","TaskTemplate":{"ContainerSpec":{"Image":"nginx"}}}`, "X-Registry-Auth", "!").Want(400, "X-Registry-Auth")
}

func TestServiceNetworks(t *testing.T) {
	r := apitest.New(t)
	nid := apitest.Decode[map[string]string](r.Do("POST", "/networks/create", `{"Name":"ov","Driver":"overlay"}`).Want(201, "Id"))["Id"]
	with := func(name, target string) apitest.Response {
		return r.Do("POST", "/services/create", fmt.Sprintf(`{"Name":%q,"TaskTemplate":{"ContainerSpec":{"Image":"nginx"},"Networks":[{"Target":%q}]}}`, name, target))
	}
	with("a", "ov").Want(201, "")
	with("b", nid).Want(201, "")
	with("c", "host").Want(201, "")
	with("on-none", "none").Want(201, "")
	on := func(name, targets, ports string) apitest.Response {
		return r.Do("POST", "/services/create", `{"Name":"`+name+`","TaskTemplate":{"ContainerSpec":{"Image":"nginx"},"Networks":[`+targets+`]},"EndpointSpec":{"Ports":[`+ports+`]}}`)
	}
	on("x", `{"Target":"host"},{"Target":"ov"}`, "").Want(400, "network host cannot be used together with another network")
	on("x", `{"Target":"host"}`, `{"TargetPort":80}`).Want(400, "in mode ingress on network host; use mode host")
	on("x", `{"Target":"bridge"},{"Target":"host"}`, "").Want(400, "network host cannot be used together with another network")
	on("bridged", `{"Target":"bridge"}`, `{"TargetPort":80,"PublishedPort":8880}`).Want(201, "")
	on("x", `{"Target":"none"}`, `{"TargetPort":80,"PublishMode":"host"}`).Want(400, "network none has no connection")
	on("x", `{"Target":"host"}`, `{"TargetPort":80,"PublishedPort":81,"PublishMode":"host"}`).Want(400, "both port numbers must be the same")
	on("e", `{"Target":"host"}`, `{"TargetPort":80,"PublishMode":"host"}`).Want(201, "")
	on("f", `{"Target":"bridge"}`, `{"TargetPort":80,"PublishedPort":8888,"PublishMode":"host"}`).Want(201, "")
	on("g", `{"Target":"none"}`, "").Want(201, "")
	with("d", "nope").Want(404, "network nope not found")
	with("d", "mine").Want(403, "The network mine cannot be used with services")
	with("d", "ingress").Want(400, "ingress")
	r.Do("POST", "/services/create", `{"Name":"old","TaskTemplate":{"ContainerSpec":{"Image":"nginx"}},"Networks":[{"Target":"ov"}]}`).Want(201, "")
	for _, name := range []string{"a", "b", "old"} {
		s := apitest.Decode[swarm.Service](r.Do("GET", "/services/"+name, nil))
		if got := s.Spec.TaskTemplate.Networks; len(got) != 1 || got[0].Target != nid {
			t.Errorf("%s is on %v, want %s", name, got, nid)
		}
	}
	r.Do("DELETE", "/networks/ov", nil).Want(400, "is in use by service")
	// A network can be removed although tasks of removed services are still running on it.
	r.Change(func(tx *store.Tx) error {
		task := &store.Task{Task: swarm.Task{ID: "t", ServiceID: tx.ServiceByName("a").ID, DesiredState: swarm.TaskStateRunning}}
		task.Status.State = swarm.TaskStateRunning
		task.NetworksAttachments = []swarm.NetworkAttachment{{Network: swarm.Network{ID: nid}}}
		tx.Create(task)
		return nil
	})
	for _, name := range []string{"a", "b", "old"} {
		r.Do("DELETE", "/services/"+name, nil).Want(200, "")
	}
	r.Do("DELETE", "/networks/ov", nil).Want(204, "")
	r.Do("GET", "/networks/ov", nil).Want(404, "network ov not found")
}

// TestPortsInUse checks that the error for a port in use tells which service, task or part of meshd uses it.
func TestPortsInUse(t *testing.T) {
	r := apitest.New(t)
	with := func(name, ports string) apitest.Response {
		return r.Do("POST", "/services/create", `{"Name":"`+name+`","TaskTemplate":{"ContainerSpec":{"Image":"nginx"}},"EndpointSpec":{"Ports":[`+ports+`]}}`)
	}
	with("mesh", `{"TargetPort":80,"PublishedPort":8080}`).Want(201, "")
	with("host", `{"TargetPort":80,"PublishedPort":8081,"PublishMode":"host"},{"TargetPort":81,"PublishMode":"host"}`).Want(201, "")
	with("x", `{"TargetPort":80,"PublishedPort":8080}`).Want(400, "port '8080' is already in use by service 'mesh'")
	with("x", `{"TargetPort":80,"PublishedPort":8080,"PublishMode":"host"}`).Want(400, "port '8080' is already in use by service 'mesh'")
	with("x", `{"TargetPort":80,"PublishedPort":8081}`).Want(400, "port '8081' is already in use by service 'host'")
	with("y", `{"TargetPort":80,"PublishedPort":8081,"PublishMode":"host"}`).Want(201, "")
	with("y2", `{"TargetPort":80,"PublishedPort":8080,"Protocol":"udp"}`).Want(201, "")
	r.Change(func(tx *store.Tx) error {
		task := &store.Task{SpecVersion: 1}
		task.ID, task.ServiceID, task.Slot = "t1", tx.ServiceByName("host").ID, 1
		task.Status.State, task.DesiredState = swarm.TaskStateRunning, swarm.TaskStateRunning
		task.Status.PortStatus.Ports = []swarm.PortConfig{{TargetPort: 81, PublishedPort: 32767, PublishMode: swarm.PortConfigPublishModeHost}}
		tx.Create(task)
		return nil
	})
	with("x", `{"TargetPort":80,"PublishedPort":32767}`).Want(400, "port '32767' is already in use by task 'host.1.t1' on its node")
	with("z", `{"TargetPort":80,"PublishedPort":32767,"Protocol":"udp"}`).Want(201, "")
	with("x", `{"TargetPort":80,"PublishedPort":2377}`).Want(400, "by the swarm itself, for its managers")
	with("x", `{"TargetPort":80,"PublishedPort":4789,"Protocol":"udp","PublishMode":"host"}`).Want(400, "by the swarm itself, for overlay networks")
	with("x", `{"TargetPort":80,"PublishedPort":7946}`).Want(400, "by the swarm itself, for gossip between nodes")
}

// TestNewHostPortsReplaceTasks checks that a change of ports in mode host creates a new version of the task template.
// The scheduler must then place the tasks again.
func TestNewHostPortsReplaceTasks(t *testing.T) {
	r := apitest.New(t)
	body := func(ports string) string {
		return `{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"nginx"}},"EndpointSpec":{"Ports":[` + ports + `]}}`
	}
	r.Do("POST", "/services/create", body(`{"TargetPort":80,"PublishedPort":8080}`)).Want(201, "")
	version := func() (n uint64, index uint64) {
		r.Change(func(tx *store.Tx) error {
			n, index = tx.ServiceByName("web").SpecVersion, tx.ServiceByName("web").Version.Index
			return nil
		})
		return n, index
	}
	update := func(ports string) uint64 {
		_, index := version()
		r.Do("POST", fmt.Sprintf("/services/web/update?version=%d", index), body(ports)).Want(200, "")
		n, _ := version()
		return n
	}
	if n := update(`{"TargetPort":80,"PublishedPort":9090}`); n != 1 {
		t.Errorf("another port in mode ingress: version %d, want 1", n)
	}
	if n := update(`{"TargetPort":80,"PublishedPort":9090,"PublishMode":"host"}`); n != 2 {
		t.Errorf("a port in mode host: version %d, want 2", n)
	}
	if n := update(`{"TargetPort":80,"PublishedPort":9090,"PublishMode":"host"},{"TargetPort":81}`); n != 2 {
		t.Errorf("one more in mode ingress: version %d, want 2", n)
	}
}

func TestListsAndFilters(t *testing.T) {
	r := apitest.New(t)
	r.Do("POST", "/services/create", spectest.Web).Want(201, "")
	r.Do("POST", "/services/create", `{"Name":"agent","Labels":{"tier":"x"},"TaskTemplate":{"ContainerSpec":{"Image":"nginx"}},"Mode":{"Global":{}}}`).Want(201, "")
	web := apitest.Decode[swarm.Service](r.Do("GET", "/services/web", nil))
	task := func(id string, slot int, version uint64, state, desired swarm.TaskState) *store.Task {
		o := &store.Task{SpecVersion: version}
		o.ID, o.ServiceID, o.Slot, o.NodeID, o.Status.State, o.DesiredState = id, web.ID, slot, "node1id", state, desired
		return o
	}
	r.Create(task("task1", 1, 1, "running", "running"), task("task2", 1, 0, "failed", "shutdown"))

	names := func(path string, filters string) string {
		t.Helper()
		var out []string
		for _, s := range apitest.Decode[[]swarm.Service](r.Do("GET", path+"?filters="+url.QueryEscape(filters), nil).Want(200, "")) {
			out = append(out, s.Spec.Name)
		}
		return strings.Join(out, " ")
	}
	for filters, want := range map[string]string{
		`{"name":{"we":true}}`:       "web",
		`{"name":["we"]}`:            "web",
		`{"mode":["global"]}`:        "agent",
		`{"label":["tier=x"]}`:       "agent",
		`{"label":["tier"]}`:         "agent",
		`{"label":["tier=y"]}`:       "",
		`{"id":["` + web.ID + `"]}`:  "web",
		`{"runtime":["plugin"]}`:     "",
		`{"name":{"agent":true}}`:    "agent",
		`{"name":["agent","none"]}`:  "agent",
		`{"name":{"we":false}}`:      "agent web",
		`{"label":["tier","other"]}`: "",
	} {
		if got := names("/services", filters); strings.Join(apitest.SortedWords(got), " ") != want {
			t.Errorf("%s: got %q, want %q", filters, got, want)
		}
	}
	r.Do("GET", "/services?filters="+url.QueryEscape(`{"foo":["x"]}`), nil).Want(400, "Invalid filter 'foo'")
	r.Do("GET", "/services?filters=x", nil).Want(400, "invalid filters")

	for _, s := range apitest.Decode[[]swarm.Service](r.Do("GET", "/services?status=true", nil)) {
		if s.Spec.Name == "web" && (s.ServiceStatus == nil || s.ServiceStatus.RunningTasks != 1 || s.ServiceStatus.DesiredTasks != 1) {
			t.Errorf("status: %+v", s.ServiceStatus)
		}
	}
	tasks := func(filters string) int {
		t.Helper()
		return len(apitest.Decode[[]swarm.Task](r.Do("GET", "/tasks?filters="+url.QueryEscape(filters), nil).Want(200, "")))
	}
	for filters, want := range map[string]int{
		``: 2, `{"service":["web"]}`: 2, `{"service":["web"],"desired-state":["running"]}`: 1, `{"_up-to-date":{"true":true}}`: 1,
		`{"node":["node1"]}`: 2, `{"node":["node2"]}`: 0, `{"name":["web.1"]}`: 2, `{"name":["task1"]}`: 0, `{"id":["task1"]}`: 1,
	} {
		if got := tasks(filters); got != want {
			t.Errorf("%s: %d tasks, want %d", filters, got, want)
		}
	}
	r.Do("GET", "/tasks?filters="+url.QueryEscape(`{"service":["nope"]}`), nil).Want(404, "service nope not found")
	one := apitest.Decode[swarm.Task](r.Do("GET", "/tasks/task1", nil).Want(200, ""))
	if one.Spec.ContainerSpec == nil || one.Spec.ContainerSpec.Image != "nginx" {
		t.Errorf("task without its spec: %+v", one)
	}
	r.Do("GET", "/tasks/task", nil).Want(400, "task task is ambiguous (2 matches found)")
	r.Do("GET", "/tasks/nope", nil).Want(404, "task nope not found")
}

// TestJobStatus checks the numbers of tasks that "service ls" shows for jobs. They are those of Docker Engine 20.10.
func TestJobStatus(t *testing.T) {
	replicated := swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{MaxConcurrent: new(uint64(2)), TotalCompletions: new(uint64(5))}}
	for name, tc := range map[string]struct {
		mode               swarm.ServiceMode
		running, completed int // tasks of the current run
		want               swarm.ServiceStatus
	}{
		"pending":          {replicated, 0, 0, swarm.ServiceStatus{DesiredTasks: 2}},
		"running":          {replicated, 2, 1, swarm.ServiceStatus{RunningTasks: 2, DesiredTasks: 2, CompletedTasks: 1}},
		"last task":        {replicated, 1, 4, swarm.ServiceStatus{RunningTasks: 1, DesiredTasks: 2, CompletedTasks: 4}},
		"finished":         {replicated, 0, 5, swarm.ServiceStatus{DesiredTasks: 2, CompletedTasks: 5}},
		"global":           {swarm.ServiceMode{GlobalJob: &swarm.GlobalJob{}}, 1, 1, swarm.ServiceStatus{RunningTasks: 1, DesiredTasks: 1, CompletedTasks: 1}},
		"global, finished": {swarm.ServiceMode{GlobalJob: &swarm.GlobalJob{}}, 0, 2, swarm.ServiceStatus{CompletedTasks: 2}},
	} {
		s := &store.Service{}
		s.Spec.Mode, s.JobStatus = tc.mode, &swarm.JobStatus{JobIteration: swarm.Version{Index: 1}}
		var tasks []*store.Task
		add := func(n int, state swarm.TaskState, iteration uint64) {
			for range n {
				task := &store.Task{}
				task.Status.State, task.DesiredState, task.JobIteration = state, swarm.TaskStateComplete, &swarm.Version{Index: iteration}
				tasks = append(tasks, task)
			}
		}
		add(3, swarm.TaskStateComplete, 0) // tasks of the previous run
		add(tc.running, swarm.TaskStateRunning, 1)
		add(tc.completed, swarm.TaskStateComplete, 1)
		if got := *tasklife.ServiceStatus(s, tasks); got != tc.want {
			t.Errorf("%s: %+v, want %+v", name, got, tc.want)
		}
	}
}

// TestSpecNumbersAreUnique checks that an update after a rollback gets a new number for its task template. The
// rollback has set the service back to an older number.
func TestSpecNumbersAreUnique(t *testing.T) {
	r := apitest.New(t)
	r.Do("POST", "/services/create", spectest.Web).Want(201, "")
	update := func(image string) {
		t.Helper()
		s := apitest.Decode[swarm.Service](r.Do("GET", "/services/web", nil))
		s.Spec.TaskTemplate.ContainerSpec.Image = image
		r.Do("POST", fmt.Sprintf("/services/web/update?version=%d", s.Version.Index), s.Spec).Want(200, "")
	}
	numbers := func() (current uint64, images []string) {
		r.Control.Store().View(func(v *store.View) {
			s := v.ServiceByName("web")
			current = s.SpecVersion
			for n := range uint64(9) {
				if o := v.Spec(s.ID, n); o != nil {
					images = append(images, fmt.Sprintf("%d=%s", n, o.Template.ContainerSpec.Image))
				}
			}
		})
		return current, images
	}
	update("nginx:2")
	update("nginx:3")
	r.Change(func(tx *store.Tx) error {
		s := *tx.ServiceByName("web")
		s.SpecVersion = 1
		tx.Update(&s)
		return nil
	})
	update("nginx:4")
	if current, images := numbers(); current != 4 || strings.Join(images, " ") != "1=nginx 2=nginx:2 3=nginx:3 4=nginx:4" {
		t.Fatalf("version %d of %v, want version 4", current, images)
	}
}

// TestRequestedVirtualIP checks that requests for a virtual IP that is not available fail at once.
func TestRequestedVirtualIP(t *testing.T) {
	r := apitest.New(t)
	r.Do("POST", "/networks/create", `{"Name":"front","Driver":"overlay","IPAM":{"Config":[{"Subnet":"10.7.0.0/24","Gateway":"10.7.0.1"}]}}`).Want(201, "")
	spec := func(name, vip string) string {
		return `{"Name":"` + name + `","Labels":{"mesh.vip":"` + vip + `"},"TaskTemplate":{"ContainerSpec":{"Image":"i"},"Networks":[{"Target":"front"}]}}`
	}
	id := apitest.Decode[swarm.ServiceCreateResponse](r.Do("POST", "/services/create", spec("web", "10.7.0.50")).Want(201, "")).ID
	r.Do("POST", "/services/create", spec("db", "10.7.0.50")).Want(400, "label mesh.vip: 10.7.0.50 of network front is in use by service web")
	r.Do("POST", "/services/create", spec("db", "10.8.0.50")).Want(400, "10.8.0.50 is not an address of any network of the service")
	version := apitest.Decode[swarm.Service](r.Do("GET", "/services/web", nil).Want(200, "")).Version.Index
	update := fmt.Sprintf("/services/%s/update?version=%d", id, version)
	r.Do("POST", update, spec("web", "10.7.0.1")).Want(400, "10.7.0.1 is the gateway of network front")
	r.Do("POST", update, spec("web", "front=10.7.0.50")).Want(200, "")
}

func TestInspectShowsScheduleState(t *testing.T) {
	r := apitest.New(t)
	o := &store.Service{Schedule: &store.Schedule{Since: time.Date(2026, 11, 21, 5, 0, 0, 0, time.UTC), Skipped: 3}}
	o.ID, o.Spec.Name = "tickid", "tick"
	r.Create(o)
	r.Do("GET", "/services/tick", nil).Want(200, `"Schedule":{"Since":"2026-11-21T05:00:00Z","Skipped":3}`)
}

// A return from a paused update keeps the tasks that it has not reached.
func TestReturnFromPausedUpdate(t *testing.T) {
	for _, query := range []string{"", "&rollback=previous"} {
		r := apitest.New(t)
		r.Do("POST", "/services/create", spectest.Web).Want(201, "")
		update := func(image, query string) {
			s := apitest.Decode[swarm.Service](r.Do("GET", "/services/web", nil))
			s.Spec.TaskTemplate.ContainerSpec.Image = image
			r.Do("POST", fmt.Sprintf("/services/web/update?version=%d%s", s.Version.Index, query), s.Spec).Want(200, "")
		}
		for range 2 { // a CI job tries again
			update("ngnix", "")
			r.Change(func(tx *store.Tx) error {
				s := *tx.ServiceByName("web")
				s.UpdateStatus = &swarm.UpdateStatus{State: swarm.UpdateStatePaused}
				tx.Update(&s)
				return nil
			})
		}
		update("nginx", query)
		r.Control.Store().View(func(v *store.View) {
			if got := v.ServiceByName("web").SpecVersion; got != 1 {
				t.Errorf("query %q: version %d of the template, want 1", query, got)
			}
		})
	}
}
