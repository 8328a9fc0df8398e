package containers_test

import (
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// addContainers adds these containers to the fake engine: a task with a port in mode ingress (a), a task with a port in
// mode host (b), a container that a user has connected to a network of the swarm (c), a container on a bridge (d) and a
// stopped task (e).
func addContainers(r *apitest.Rig) {
	r.Engine.Networks = []map[string]any{
		{"Name": "ingress", "Id": "localingressid", "Labels": map[string]string{"mesh.network": "ingressid"}, "Options": map[string]string{netopt.Mesh: "true"}},
		{"Name": "att", "Id": "localattid", "Labels": map[string]string{"mesh.network": "attid"}},
	}
	const att = `"att":{"DriverOpts":{"mesh.task":"t","mesh.interface":"eth"},"NetworkID":"localattid","IPAddress":"10.0.1.7"}`
	const mesh = `"ingress":{"DriverOpts":{"mesh.task":"t"%s},"NetworkID":"localingressid","GlobalIPv6Address":"%s"}`
	r.Engine.Containers = map[string]string{}
	var list []string
	for _, c := range []struct{ id, state, label, config, host, ports, networks string }{
		{"a", "running", netopt.Task, `{"80/tcp":{}}`, `{}`, `{}`, att + "," + fmt.Sprintf(mesh, `,"mesh.ingress":"true"`, "")},
		{"b", "running", netopt.Task, `{"80/tcp":{},"81/udp":{}}`, `{"80/tcp":[{"HostIp":"","HostPort":"8080"}]}`, `{}`, att + "," + fmt.Sprintf(mesh, "", "fd00::7")},
		{"c", "running", "x", `null`, `{"80/tcp":[{"HostIp":"","HostPort":"8090"}]}`, `{}`, att + "," + fmt.Sprintf(mesh, "", "")},
		{"d", "running", "x", `{"80/tcp":{}}`, `{"80/tcp":[{"HostIp":"","HostPort":"9"}]}`, `{"80/tcp":[{"HostIp":"0.0.0.0","HostPort":"9"}]}`, `"bridge":{"DriverOpts":{"a":"b"},"NetworkID":"bridgeid"}`},
		{"e", "exited", netopt.Task, `{"80/tcp":{}}`, `{"80/tcp":[{"HostIp":"","HostPort":"8080"}]}`, `{}`, fmt.Sprintf(mesh, "", "")},
	} {
		r.Engine.Containers[c.id] = fmt.Sprintf(`{"Id":%q,"State":{"Running":%v},"HostConfig":{"PortBindings":%s},"Config":{"ExposedPorts":%s},"NetworkSettings":{"Z":1,"Ports":%s,"Networks":{%s}}}`,
			c.id, c.state == "running", c.host, c.config, c.ports, c.networks)
		var ports []string
		if c.id == "d" {
			ports = append(ports, `{"IP":"0.0.0.0","PrivatePort":80,"PublicPort":9,"Type":"tcp"}`)
		}
		list = append(list, fmt.Sprintf(`{"Id":%q,"Ports":[%s],"State":%q,"Labels":{%q:"t"},"NetworkSettings":{"Networks":{%s}}}`,
			c.id, strings.Join(ports, ","), c.state, c.label, c.networks))
	}
	r.Engine.Listed = "[" + strings.Join(list, ",") + "]\n"
}

func TestPortsAndNetworksOfContainers(t *testing.T) {
	r := apitest.New(t)
	addContainers(r)
	r.Node.SetState(swarm.LocalNodeStateActive, nil)
	list := map[string]json.RawMessage{}
	for _, c := range apitest.Decode[[]wire.Object](r.Do("GET", "/containers/json?all=1", nil).Want(200, "")) {
		var id string
		if err := c.Field("Id", &id); err != nil {
			t.Fatal(err)
		}
		list[id] = c["Ports"]
	}
	for id, want := range map[string]struct{ inspected, listed, networks string }{
		"a": {`{"80/tcp":null}`, `[{"PrivatePort":80,"Type":"tcp"}]`, "att ingress"},
		"b": {`{"80/tcp":[{"HostIp":"0.0.0.0","HostPort":"8080"},{"HostIp":"::","HostPort":"8080"}],"81/udp":null}`,
			`[{"IP":"0.0.0.0","PrivatePort":80,"PublicPort":8080,"Type":"tcp"},{"IP":"::","PrivatePort":80,"PublicPort":8080,"Type":"tcp"},{"PrivatePort":81,"Type":"udp"}]`, "att"},
		"c": {`{"80/tcp":[{"HostIp":"0.0.0.0","HostPort":"8090"}]}`, `[{"IP":"0.0.0.0","PrivatePort":80,"PublicPort":8090,"Type":"tcp"}]`, "att"},
		"d": {`{"80/tcp":[{"HostIp":"0.0.0.0","HostPort":"9"}]}`, `[{"IP":"0.0.0.0","PrivatePort":80,"PublicPort":9,"Type":"tcp"}]`, "bridge"},
		"e": {`{}`, `[]`, "ingress"}, // its only network
	} {
		c := apitest.Decode[struct {
			NetworkSettings struct {
				Ports    json.RawMessage
				Networks map[string]struct{ DriverOpts map[string]string }
			}
		}](r.Do("GET", "/containers/"+id+"/json", nil).Want(200, `"NetworkSettings":{"Z":1,"Ports":`))
		var networks []string
		for name, n := range c.NetworkSettings.Networks {
			networks = append(networks, name)
			if _, foreign := n.DriverOpts["a"]; len(n.DriverOpts) > 0 && !foreign {
				t.Errorf("%s: options %v", id, n.DriverOpts)
			}
		}
		slices.Sort(networks)
		got := []string{string(c.NetworkSettings.Ports), string(list[id]), strings.Join(networks, " ")}
		if diff := cmp.Diff([]string{want.inspected, want.listed, want.networks}, got); diff != "" {
			t.Errorf("%s (-want +got)\n%s", id, diff)
		}
	}
}

func TestIsTaskFilter(t *testing.T) {
	r := apitest.New(t)
	addContainers(r)
	ids := func(query string) string {
		var out []string
		for _, c := range apitest.Decode[[]struct{ ID string }](r.Do("GET", "/containers/json?"+query, nil).Want(200, "")) {
			out = append(out, c.ID)
		}
		return strings.Join(out, " ")
	}
	if got := ids("filters=" + url.QueryEscape(`{"is-task":["false"]}`)); got != "c d" {
		t.Errorf("without tasks: %s", got)
	}
	if got := ids("limit=1&filters=" + url.QueryEscape(`{"is-task":["0"]}`)); got != "c" {
		t.Errorf("last container that is not a task: %s", got)
	}
	r.Engine.Listed = "" // the response then contains the filters
	r.Do("GET", "/containers/json?filters="+url.QueryEscape(`{"is-task":["true"],"label":["x"]}`), nil).Want(200, `{\"label\":{\"mesh.task\":true,\"x\":true}}`)
	// A real engine returns an error.
	r.Do("GET", "/containers/json?filters="+url.QueryEscape(`{"is-task":["maybe"]}`), nil).Want(200, `{\"is-task\":[\"maybe\"]}`)
}
