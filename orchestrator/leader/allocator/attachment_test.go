package allocator

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
)

// attach creates an attachment to networks, or changes the existing one.
func (cl *testCluster) attach(id string, wanted []netip.Addr, networks ...string) {
	cl.Helper()
	cl.do(func(tx *store.Tx) {
		t := &store.Task{Wanted: wanted}
		old := tx.Task(id)
		if old != nil {
			*t = *old
		} else {
			t.ID, t.NodeID, t.DesiredState = id, "node1", swarm.TaskStateRunning
			t.Status.State = swarm.TaskStateNew
			t.Spec.NetworkAttachmentSpec = &swarm.NetworkAttachmentSpec{}
		}
		t.Spec.Networks = nil
		for _, n := range networks {
			t.Spec.Networks = append(t.Spec.Networks, swarm.NetworkAttachmentConfig{Target: n})
		}
		if old != nil {
			tx.Update(t)
		} else {
			tx.Create(t)
		}
	})
}

// attached returns the state and the addresses of an attachment, or its error.
func (cl *testCluster) attached(id string) (out string) {
	cl.view(func(v *store.View) {
		t := v.Task(id)
		out = string(t.Status.State)
		for _, c := range reservationsOfTask(t) {
			out += " " + c.addr.String()
		}
		if t.Status.Err != "" {
			out += ": " + t.Status.Err
		}
	})
	return out
}

func TestAttachments(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.create(newNetwork("a", "10.1.0.0/24"), newNetwork("b", "10.2.0.0/29"))
		ten := []netip.Addr{netip.MustParseAddr("10.1.0.10")}
		cl.attach("one", ten, "id-ingress", "id-a")
		if got := cl.attached("one"); got != "assigned 10.255.0.2 10.1.0.10" {
			t.Errorf("one is %s", got)
		}
		cl.attach("two", ten, "id-ingress", "id-a")
		if got := cl.attached("two"); !strings.HasPrefix(got, "new: 10.1.0.10 of network a is in use by") {
			t.Errorf("two is %s", got)
		}
		cl.attach("one", nil, "id-ingress", "id-a", "id-b") // connect it to one more network
		if got := cl.attached("one"); got != "assigned 10.255.0.2 10.1.0.10 10.2.0.2" {
			t.Errorf("after connecting to another network, one is %s", got)
		}
		cl.stop()
		cl.start() // a new leader must know the addresses in use
		cl.attach("three", nil, "id-a")
		if got := cl.attached("three"); !strings.HasPrefix(got, "assigned 10.1.0.") || strings.Contains(got, "10.1.0.10") {
			t.Errorf("three is %s", got)
		}
		cl.do(func(tx *store.Tx) { tx.Remove(tx.Task("one")) })
		if got := cl.attached("two"); !strings.HasSuffix(got, " 10.1.0.10") {
			t.Errorf("after the address was released, two is %s", got)
		}
	})
}

// Nodes choose the IDs of the attachments that they report, so an ID may collide with that
// of a service.
func TestAttachmentWithIDOfService(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.create(newNetwork("a", "10.1.0.0/24"))
		cl.service("web", []string{"a"})
		cl.attach("web", nil, "id-a")
		cl.do(func(tx *store.Tx) { tx.Remove(tx.Task("web")) })
		vip := netip.MustParseAddr("10.1.0.2")
		cl.view(func(v *store.View) {
			if vips := v.Service("web").Endpoint.VirtualIPs; len(vips) != 1 || vips[0].Addr.Addr() != vip {
				t.Fatalf("the service has %v", vips)
			}
		})
		cl.attach("other", []netip.Addr{vip}, "id-a")
		if got := cl.attached("other"); !strings.Contains(got, "in use by service web") {
			t.Errorf("a container that requests the service's address is %s", got)
		}
	})
}

// All tasks are on the ingress network, also those on networks that the node must not know.
func TestNodesDoNotLearnNamesFromAddresses(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.create(newNetwork("a", "10.1.0.0/24"))
		cl.service("payroll", []string{"a"})
		cl.tasks("payroll", 1, 1)
		cl.attach("curious", []netip.Addr{netip.MustParseAddr("10.255.0.2")}, "id-ingress")
		if got := cl.attached("curious"); got != "new: 10.255.0.2 of network ingress is in use by another task or container" {
			t.Errorf("the container is %s", got)
		}
	})
}

func TestAddressesReservedForServices(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.do(func(tx *store.Tx) { tx.Remove(tx.Network("id-ingress")) })
		small := newNetwork("small", "10.254.0.0/27") // 29 addresses besides the gateway
		small.Spec.Ingress = true
		cl.create(small)
		refused := 0
		for i := range 32 {
			id := fmt.Sprint("c", i)
			cl.attach(id, nil, "id-small")
			if got := cl.attached(id); strings.Contains(got, "reserves its last 3 addresses for services") {
				refused++
			} else if !strings.HasPrefix(got, "assigned ") {
				t.Errorf("%s is %s", id, got)
			}
		}
		if refused != 32-26 {
			t.Errorf("%d of 32 containers were refused", refused)
		}
		cl.service("web", nil)
		cl.tasks("web", 1, 3)
		if got := cl.count(swarm.TaskStatePending); got != 3 {
			t.Errorf("%d of 3 tasks got addresses", got)
		}
	})
}

func TestPublishedPortsAvoidAttachments(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.attach("one", nil, "id-ingress")
		publish := func(last uint32) {
			cl.do(func(tx *store.Tx) {
				a := *tx.Task("one")
				a.Status.PortStatus.Ports = nil
				for p := uint32(limits.FirstDynamicPort); p <= last; p++ {
					a.Status.PortStatus.Ports = append(a.Status.PortStatus.Ports, swarm.PortConfig{Protocol: "tcp", PublishedPort: p})
				}
				tx.Update(&a)
			})
		}
		port := func(service string) (number uint32) {
			cl.service(service, nil, swarm.PortConfig{TargetPort: 80})
			cl.view(func(v *store.View) {
				if p := v.Service(service).Endpoint.Ports; len(p) == 1 {
					number = p[0].PublishedPort
				}
			})
			return number
		}
		publish(limits.FirstDynamicPort + 9)
		if got := port("first"); got != limits.FirstDynamicPort+10 {
			t.Errorf("the first service got port %d", got)
		}
		publish(limits.LastDynamicPort)
		if got := port("second"); got < limits.FirstDynamicPort || got > limits.LastDynamicPort {
			t.Errorf("the second service got port %d", got)
		}
	})
}

// After a request failed and was reverted, the container can be connected to another network.
func TestAttachmentAfterFailure(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.create(newNetwork("a", "10.1.0.0/24"), newNetwork("b", "10.2.0.0/24"))
		taken := []netip.Addr{netip.MustParseAddr("10.2.0.10")}
		cl.attach("other", taken, "id-ingress", "id-b")
		cl.attach("one", taken, "id-ingress", "id-a")
		cl.attach("one", nil, "id-ingress", "id-a", "id-b")
		if got := cl.attached("one"); !strings.Contains(got, "in use by") {
			t.Fatalf("with an address in use, one is %s", got)
		}
		cl.do(func(tx *store.Tx) { // as the dispatcher does
			next := *tx.Task("one")
			next.Spec.Networks, next.Wanted, next.Status.Err = next.Spec.Networks[:2], nil, ""
			tx.Update(&next)
		})
		cl.attach("one", nil, "id-ingress", "id-a", "id-b")
		if got := cl.attached("one"); !strings.HasPrefix(got, "assigned 10.255.0.3 10.1.0.2 10.2.0.") {
			t.Errorf("one is %s", got)
		}
	})
}
