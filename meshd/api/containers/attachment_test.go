package containers_test

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/google/go-cmp/cmp"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

func TestCreateOnSwarmNetwork(t *testing.T) {
	const mesh = `{"Container":"newid","EndpointConfig":{"DriverOpts":{"mesh.hosts":"/var/lib/docker/containers/newid/hosts","mesh.interface":"mesh","mesh.task":"task1"},"IPAMConfig":{"IPv4Address":"10.255.0.9"}}}`
	for name, c := range map[string]struct {
		body string
		plan []string
		want []string
	}{
		"network mode only": {
			body: `{"Image":"i","HostConfig":{"NetworkMode":"att","Memory":1234567890}}`, plan: []string{"att"},
			want: []string{"POST /containers/create", "POST /networks/ingress/connect",
				`{"HostConfig":{"Memory":1234567890,"NetworkMode":"att"},"Image":"i",` +
					`"NetworkingConfig":{"EndpointsConfig":{"att":{"DriverOpts":{"mesh.task":"task1"},"IPAMConfig":{"IPv4Address":"10.254.0.9"}}}}}`, mesh},
		},
		"endpoint settings and own resolver": {
			body: `{"HostConfig":{"NetworkMode":"attid","Dns":["192.0.2.9"]},"NetworkingConfig":{"EndpointsConfig":{"attid":{"Aliases":["a"],"DriverOpts":null,"MacAddress":"02:42:00:00:00:01"}}}}`, plan: []string{"att"},
			want: []string{"POST /containers/create", "POST /networks/ingress/connect",
				`{"HostConfig":{"Dns":["192.0.2.9"],"NetworkMode":"att"},` +
					`"NetworkingConfig":{"EndpointsConfig":{"att":{"Aliases":["a"],"DriverOpts":{"mesh.task":"task1"},"IPAMConfig":{"IPv4Address":"10.254.0.9"},"MacAddress":"02:42:00:00:00:01"}}}}`, mesh},
		},
		"engine's network as mode": {
			body: `{"HostConfig":{"NetworkMode":"mine"},"NetworkingConfig":{"EndpointsConfig":{"mine":{},"att":null}}}`, plan: []string{"att"},
			want: []string{"POST /containers/create", "POST /networks/att/connect", "POST /networks/ingress/connect",
				`{"HostConfig":{"NetworkMode":"mine"},"NetworkingConfig":{"EndpointsConfig":{"mine":{}}}}`,
				`{"Container":"newid","EndpointConfig":{"DriverOpts":{"mesh.task":"task1"},"IPAMConfig":{"IPv4Address":"10.254.0.9"}}}`, mesh},
		},
		"swarm's network as mode": {
			body: `{"HostConfig":{"NetworkMode":"att"},"NetworkingConfig":{"EndpointsConfig":{"mine":{"Aliases":["a"]},"att":{}}}}`, plan: []string{"att"},
			want: []string{"POST /containers/create", "POST /networks/mine/connect", "POST /networks/ingress/connect",
				`{"HostConfig":{"NetworkMode":"att"},"NetworkingConfig":{"EndpointsConfig":{"att":{"DriverOpts":{"mesh.task":"task1"},"IPAMConfig":{"IPv4Address":"10.254.0.9"}}}}}`,
				`{"Container":"newid","EndpointConfig":{"Aliases":["a"]}}`, mesh},
		},
		"two networks without mode": {
			body: `{"NetworkingConfig":{"EndpointsConfig":{"att":{},"btt":{}}}}`, plan: []string{"att", "btt"},
			want: []string{"POST /containers/create", "POST /networks/btt/connect", "POST /networks/ingress/connect",
				`{"HostConfig":{"NetworkMode":""},` +
					`"NetworkingConfig":{"EndpointsConfig":{"att":{"DriverOpts":{"mesh.task":"task1"},"IPAMConfig":{"IPv4Address":"10.254.0.9"}}}}}`,
				`{"Container":"newid","EndpointConfig":{"DriverOpts":{"mesh.task":"task1"},"IPAMConfig":{"IPv4Address":"10.253.0.9"}}}`, mesh},
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := apitest.New(t)
			r.Node.Plan = membertest.PlanFor(c.plan...)
			r.Node.SetState(swarm.LocalNodeStateActive, nil) // workers have no control plane
			r.Do("POST", "/containers/create", c.body).Want(201, `"Id":"newid"`)
			if diff := cmp.Diff(c.want, r.Engine.TakeChanges()); diff != "" {
				t.Errorf("(-want +got)\n%s", diff)
			}
		})
	}
}

func TestAttachErrors(t *testing.T) {
	r := apitest.New(t)
	create := func(network string) apitest.Response {
		return r.Do("POST", "/containers/create", `{"Image":"i","HostConfig":{"NetworkMode":"`+network+`"}}`)
	}
	r.Node.AttachErr = errdefs.ErrPermissionDenied.WithMessage("not manually attachable")
	create("att").Want(403, "not manually attachable")
	create("localingressid").Want(403, "not manually attachable")
	r.Node.AttachErr = errdefs.ErrNotFound.WithMessage("network nope not found")
	create("nope").Want(201, "/containers/create") // a real engine returns an error
	r.Node.AttachErr = errors.New("unexpected request to the managers")
	for _, own := range []string{"", "default", "bridge", "host", "none", "mine", "container:c1"} {
		create(own).Want(201, "/containers/create")
	}
	r.Do("POST", "/networks/mine/connect", `{"Container":"c"}`).Want(201, "/networks/mine/connect")
	r.Node.SetState(swarm.LocalNodeStateInactive, nil)
	create("att").Want(201, "/containers/create")
}

func TestConnect(t *testing.T) {
	r := apitest.New(t)
	r.Node.Plan = membertest.PlanFor("att")
	r.Engine.Containers = map[string]string{
		"free": `{"Id":"freeid","Name":"/free","HostConfig":{"NetworkMode":"default"},"NetworkSettings":{"Networks":{"bridge":{}}}}`,
		"on":   `{"Id":"onid","Name":"/on","NetworkSettings":{"Networks":{"ingress":{"DriverOpts":{"mesh.task":"task1"}}}}}`,
		"runs": `{"Id":"runsid","Name":"/runs","NetworkSettings":{"Networks":{"att":{"EndpointID":"e"}}}}`,
		"task": `{"Id":"taskid","Config":{"Labels":{"mesh.task":"t"}}}`,
		"host": `{"Id":"hostid","HostConfig":{"NetworkMode":"host"}}`,
		"none": `{"Id":"noneid","HostConfig":{"NetworkMode":"none"}}`,
	}
	r.Do("POST", "/networks/att/connect", `{"Container":"free","EndpointConfig":{"Aliases":["x"],"IPAMConfig":{"IPv4Address":"10.254.0.9"}}}`).Want(200, "")
	want := []protocol.AttachRequest{{ContainerID: "freeid", Name: "free", Networks: []protocol.AttachTo{
		{Target: "att", Aliases: []string{"x"}, Addrs: []netip.Addr{netip.MustParseAddr("10.254.0.9")}},
	}}}
	if diff := cmp.Diff(want, r.Node.Attached, cmp.Comparer(func(a, b netip.Addr) bool { return a == b })); diff != "" {
		t.Errorf("requests to the managers (-want +got)\n%s", diff)
	}
	if got := r.Engine.TakeChanges(); !slices.Equal(got[:2], []string{"POST /networks/att/connect", "POST /networks/ingress/connect"}) {
		t.Errorf("the engine got %v", got)
	}
	r.Do("POST", "/networks/att/connect", `{"Container":"on"}`).Want(200, "")
	if got := r.Engine.TakeChanges(); got[0] != "POST /networks/att/connect" || r.Node.Attached[1].TaskID != "task1" {
		t.Errorf("the engine got %v, the managers got %v", got, r.Node.Attached[1])
	}
	r.Engine.Networks = append(r.Engine.Networks, map[string]any{"Name": "att", "Id": "localattid", "Driver": "meshd", "Labels": map[string]string{"mesh.network": "attid"}})
	for _, ref := range []string{"att", "attid"} {
		r.Do("POST", "/networks/"+ref+"/connect", `{"Container":"runs"}`).Want(409, "runs is already attached to network att")
	}
	r.Do("POST", "/networks/att/connect", `{"Container":"task"}`).Want(403, "is a task of a service")
	r.Do("POST", "/networks/att/connect", `{"Container":"host"}`).Want(403, "sharing network namespace")
	r.Do("POST", "/networks/att/connect", `{"Container":"none"}`).Want(403, "private (none) mode")
	r.Do("POST", "/networks/att/connect", `{"Container":"gone"}`).Want(404, "")
	r.Do("POST", "/networks/att/connect", `{"Container":"free"} {`).Want(400, "invalid JSON")
	if len(r.Node.Attached) != 2 {
		t.Errorf("unnecessary requests to the managers: %v", r.Node.Attached[2:])
	}

	r.Engine.TakeChanges()
	r.Do("POST", "/networks/ingressid/disconnect", `{"Container":"free"}`).Want(200, "")
	r.Do("POST", "/networks/mine/disconnect", `{"Container":"free"}`).Want(201, "/networks/mine/disconnect")
	if got := r.Engine.TakeChanges(); got[0] != "POST /networks/ingress/disconnect" {
		t.Errorf("the engine got %v", got)
	}

	// A container without any other network of the swarm must not keep its default route on the ingress network.
	r.Engine.Containers["both"] = `{"Id":"bothid","NetworkSettings":{"Networks":{"ingress":{"DriverOpts":{"mesh.task":"task1"}},"att":{"DriverOpts":{"mesh.task":"task1"}}}}}`
	r.Engine.Networks = []map[string]any{
		{"Name": "ingress", "Id": "localingressid", "Labels": map[string]string{"mesh.network": "ingressid"}, "Options": map[string]string{netopt.Mesh: "true"}},
		{"Name": "att", "Id": "localattid", "Labels": map[string]string{"mesh.network": "attid"}},
	}
	r.Do("POST", "/networks/att/disconnect", `{"Container":"both"}`).Want(200, "")
	if got := r.Engine.TakeChanges(); !slices.Equal(got[:2], []string{"POST /networks/ingress/disconnect", "POST /networks/att/disconnect"}) {
		t.Errorf("the engine got %v", got)
	}
}

// TestNetworkIDInEndpoint checks that an ID in an endpoint's settings takes precedence over the network's name, as in
// the engine. See networkOf.
func TestNetworkIDInEndpoint(t *testing.T) {
	r := apitest.New(t)
	r.Node.Plan = membertest.PlanFor("ingress2")
	endpoints := func(name, id string) string { return `{"` + name + `":{"NetworkID":"` + id + `"}}` }
	for _, c := range []struct{ name, id, target string }{
		{"att", "attid", "attid"}, {"mine", "localingressid", "ingressid"}, {"localingressid", "", "ingressid"},
		{"att", "mineid", ""}, {"bridge", "attid", ""}, // the engine ignores the ID for predefined networks
	} {
		r.Node.Attached = nil
		r.Engine.TakeChanges()
		r.Do("POST", "/containers/create", `{"NetworkingConfig":{"EndpointsConfig":`+endpoints(c.name, c.id)+`}}`).Want(201, "newid")
		r.Engine.Containers = map[string]string{"free": `{"Id":"freeid","HostConfig":{"NetworkMode":"default"}}`}
		r.Do("POST", "/networks/"+c.name+"/connect", `{"Container":"free","EndpointConfig":{"NetworkID":"`+c.id+`"}}`)
		var targets []string
		for _, a := range r.Node.Attached {
			targets = append(targets, a.Networks[0].Target)
		}
		want := []string{c.target, c.target}
		if c.target == "" {
			want = nil
		}
		if !slices.Equal(targets, want) {
			t.Errorf("network %s with ID %q: the managers got requests for %q, want %q", c.name, c.id, targets, want)
		}
		if text := strings.Join(r.Engine.TakeChanges(), "\n"); c.target != "" && strings.Contains(text, "NetworkID") {
			t.Errorf("the engine got the ID of the swarm: %s", text)
		}
	}
}

// Package e2e builds on a network of the swarm.
func TestBuildOnOtherNetworks(t *testing.T) {
	r := apitest.New(t)
	for _, c := range []member.Control{r.Control, nil} {
		r.Node.SetState(swarm.LocalNodeStateActive, c)
		for _, mode := range []string{"", "default", "host", "mine", "container:c1", "ingress&version=2"} {
			r.Do("POST", "/v1.41/build?networkmode="+mode, "x").Want(404, "page not found") // the fake engine does not support builds
		}
	}
}

// TestConnectCommittedTask checks that a container of an image that docker commit made from a task can be connected.
func TestConnectCommittedTask(t *testing.T) {
	r := apitest.New(t)
	r.Node.Plan = membertest.PlanFor("att")
	r.Engine.Images = map[string]bool{"sha256:1": true}
	const body = `{"Id":%q,"Name":"/%[1]s","Image":"sha256:1","Config":{"Labels":{"mesh.task":%q}}}`
	r.Engine.Containers = map[string]string{
		"copy":            fmt.Sprintf(body, "copy", "committed"),
		"renamed":         fmt.Sprintf(body, "renamed", "t2"),
		"web.1.committed": fmt.Sprintf(body, "web.1.committed", "committed"),
	}
	r.Do("POST", "/networks/att/connect", `{"Container":"copy"}`).Want(200, "")
	r.Do("POST", "/networks/att/connect", `{"Container":"renamed"}`).Want(403, "is a task of a service")
	r.Do("POST", "/networks/att/connect", `{"Container":"web.1.committed"}`).Want(403, "is a task of a service")
}
