package attach

import (
	"os"
	"path/filepath"
	"testing"
)

// A container's eth0 and its own name in /etc/hosts belong to its first network, in whatever order the engine
// connects it to its networks. The mesh network's address has neither.
func TestOwnAddress(t *testing.T) {
	e := newEngine(t)
	e.must("NetworkDriver.CreateNetwork", createMesh, nil)
	e.must("NetworkDriver.CreateNetwork", createUser, nil)
	hosts := filepath.Join(e.dir, "hosts")
	endpoint := func(network, id, address, options string) {
		e.call("NetworkDriver.CreateEndpoint", `{"NetworkID":"`+network+`","EndpointID":"`+id+`","Interface":{"Address":"`+address+`","MacAddress":"02:42:aa:bb:cc:dd"},"Options":{"mesh.task":"task1"`+options+`}}`)
	}
	named := func(network, id string) any {
		join := e.call("NetworkDriver.Join", `{"NetworkID":"`+network+`","EndpointID":"`+id+`"}`)
		name, _ := join["InterfaceName"].(map[string]any)
		return name["DstPrefix"]
	}
	tell := func(ids ...string) {
		for _, id := range ids {
			e.must("NetworkDriver.EndpointOperInfo", `{"EndpointID":"`+id+`"}`, map[string]any{"Value": map[string]any{}})
		}
	}
	const local = "127.0.0.1\tlocalhost\n10.255.0.77\tother\n"
	write := func(lines string) {
		if err := os.WriteFile(hosts, []byte(lines), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want := func(lines string) {
		t.Helper()
		if got, err := os.ReadFile(hosts); err != nil || string(got) != lines {
			t.Errorf("hosts: %v\n%s\nwant\n%s", err, got, lines)
		}
	}

	endpoint("n1", "mesh00000000", "10.255.0.7/16", `,"mesh.interface":"mesh","mesh.hosts":"`+hosts+`"`)
	if got := named("n1", "mesh00000000"); got != "mesh" {
		t.Errorf("the mesh interface is called %v", got)
	}
	write(local + "10.255.0.7\tme\n")
	tell("mesh00000000")
	want(local)

	endpoint("n2", "second000000", "10.0.2.7/24", `,"mesh.interface":"eth1"`)
	write(local + "10.0.2.7\tme\n")
	tell("second000000", "mesh00000000")
	want(local + "10.0.2.7\tme\n")

	e.stop() // a restart may happen in between
	e.start()
	endpoint("n2", "first0000000", "10.0.1.7/24", `,"mesh.interface":"eth"`)
	if a, b := named("n2", "first0000000"), named("n2", "second000000"); a != "eth" || b != "eth1" {
		t.Errorf("the interfaces are called %v and %v", a, b)
	}
	write(local + "10.0.2.7\tme\n10.0.1.7\tme\n")
	tell("first0000000", "second000000")
	want(local + "10.0.2.7\tme\n10.0.1.7\tme\n")
	tell("mesh00000000")
	want(local + "10.0.1.7\tme\n10.0.2.7\tme\n")

	if err := os.Truncate(hosts, 1<<40); err != nil { // as root in the container can
		t.Fatal(err)
	}
	tell("mesh00000000")
	if info, err := os.Stat(hosts); err != nil || info.Size() != 1<<40 {
		t.Errorf("a hosts file of a terabyte: %v, %v", info, err)
	}

	if err := os.Remove(hosts); err != nil {
		t.Fatal(err)
	}
	tell("mesh00000000") // a container need not have the file
	if _, err := os.Stat(hosts); err == nil {
		t.Error("a hosts file was made")
	}
}
