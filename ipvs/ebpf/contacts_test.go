package ebpf

import (
	"fmt"
	"testing"

	"github.com/meshd/meshd/ipvs"
)

func TestContacts(t *testing.T) {
	const task, caller, outside, port = "10.1.0.2:80", "10.1.0.9:4000", "198.51.100.9:5000", "192.0.2.1:8080"
	r := newRig(t)
	s := vipState(backend("10.1.0.2"))
	for _, p := range []ipvs.Protocol{ipvs.TCP, ipvs.UDP} {
		s.Services = append(s.Services, ipvs.Service{Key: ipvs.Key{VNI: mesh, Port: 8080, Protocol: p}, Backends: []ipvs.Backend{backend("10.255.0.7:80")}})
	}
	r.set(s)
	want := func(client, want string) {
		t.Helper()
		taken, socket := false, ""
		err := r.b.Contacts(func(c Contact) {
			if c.Client.String() != client {
				return
			}
			called := map[string]string{"10.1.0.9": vip, "198.51.100.8": "192.0.2.1", "198.51.100.9": "192.0.2.1"}[client]
			if c.Relayed != (called == "") || !c.Relayed && c.Called.String() != called {
				t.Errorf("got %+v, want the called address %q", c, called)
			}
			if taken = taken || c.Taken; c.Local.IsValid() {
				socket += fmt.Sprint(" ", c.Backend, " ", c.Local, " ", c.Remote)
			}
		})
		if got := fmt.Sprint(taken, socket); err != nil || got != want {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}
	r.container(net1, tcp(caller, vip+":80", syn))
	r.tunnel(net1, nodeB, tcp(task, caller, syn|ack))
	want("10.1.0.9", "false 10.1.0.2 "+caller+" "+vip+":80")
	r.container(net1, tcp(caller, vip+":80", ack))
	r.container(net1, tcp(caller, vip+":80", rst))
	want("10.1.0.9", "true 10.1.0.2 "+caller+" "+vip+":80")

	r.container(net1, tcp("10.1.0.8:4000", task, syn))
	want("10.1.0.8", "false")

	r.underlay(tcp(outside, port, syn))
	r.tunnel(mesh, nodeB, tcp("10.255.0.7:80", outside, rst|ack))
	want("198.51.100.9", "false 10.255.0.7 10.255.0.7:80 "+outside)

	const entered = "198.51.100.7:5000"
	r.tunnel(mesh, nodeB, tcp(entered, "10.255.0.7:80", syn))
	r.container(mesh, tcp("10.255.0.7:80", entered, syn|ack))
	r.tunnel(mesh, nodeB, tcp(entered, "10.255.0.7:80", ack))
	want("198.51.100.7", "true 10.255.0.7 10.255.0.7:80 "+entered)

	prohibited := icmpError("10.255.0.7", r.underlay(udp("198.51.100.8:5000", port, "x")).frame)
	want("198.51.100.8", "true")
	prohibited.icmpCode = 13
	r.tunnel(mesh, nodeB, prohibited)
	want("198.51.100.8", "false")
}
