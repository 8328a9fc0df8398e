package containers_test

import (
	"encoding/json"
	"fmt"
	"net"
	"strconv"
	"testing"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/member/membertest"
)

func TestOpenPortsAreChosen(t *testing.T) {
	r := apitest.New(t)
	r.Node.Plan, r.Engine.Connected = membertest.PlanFor("att"), true
	r.Engine.Built = map[string]string{"app": `{"Config":{"ExposedPorts":{"53/udp":{}}}}`}
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	busy := l.Addr().(*net.TCPAddr).Port
	r.Engine.Containers = map[string]string{"c1": fmt.Sprintf(`{"HostConfig":{"PortBindings":{"1/tcp":[{"HostPort":"%d"}]}}}`, busy+1)}
	create := func(last int) apitest.Response {
		return r.Do("POST", "/containers/create", fmt.Sprintf(`{"Image":"app","HostConfig":{"NetworkMode":"att","PublishAllPorts":true,
			"PortBindings":{"80/tcp":[{"HostIp":"127.0.0.1"}],"81/tcp":[{"HostPort":"%d-%d"}],"82/tcp":[{"HostPort":"8082"}]}}}`, busy, last))
	}
	create(busy+1).Want(409, "no port for tcp is free")
	create(busy+100).Want(201, "")
	var sent struct {
		HostConfig struct {
			PortBindings map[string][]struct{ HostIP, HostPort string }
		}
	}
	if err := json.Unmarshal([]byte(r.Engine.Bodies[0]), &sent); err != nil {
		t.Fatal(err)
	}
	got := sent.HostConfig.PortBindings
	for port, within := range map[string][2]int{
		"80/tcp": {1, 65535}, "53/udp": {1, 65535}, "81/tcp": {busy + 2, busy + 100}, "82/tcp": {8082, 8082},
	} {
		if len(got[port]) != 1 {
			t.Fatalf("%s has the bindings %v, want one", port, got[port])
		}
		if n, _ := strconv.Atoi(got[port][0].HostPort); n < within[0] || n > within[1] {
			t.Errorf("%s is published at %q, want a port in %v", port, got[port][0].HostPort, within)
		}
	}
	if got["80/tcp"][0].HostIP != "127.0.0.1" {
		t.Errorf("port 80 has lost its address: %v", got["80/tcp"])
	}
}
