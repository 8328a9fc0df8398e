package dataplane

import (
	"fmt"
	"net"
	"net/netip"
	"testing"

	"github.com/meshd/meshd/overlay"
)

// Machines behind the nodes' default route may have addresses in the subnet of an overlay network, even those of its containers and its
// virtual IP. Only the containers on that network lose them.
func TestOutsideAddressesInAnOverlaySubnet(t *testing.T) {
	t.Parallel()
	for _, driver := range []string{"ebpf", "bridge"} {
		t.Run(driver, func(t *testing.T) {
			l := newLab(t, "DATAPLANE_TEST_DRIVER="+driver)
			defer l.blame()
			l.transport = overlay.TransportDirect
			near, far := l.task(l.nodes[0]), l.task(l.nodes[1])
			other := l.taskOn(l.nodes[0], false)
			l.out[near], l.out[other] = true, true
			plain := l.plain(l.nodes[0])
			l.settle()
			outside := []string{"10.0.1.99", vip, near.user.String(), far.user.String()}
			for _, a := range outside {
				l.sh("ip", "-n", l.client, "addr", "add", a+"/32", "dev", "lo")
			}
			for _, n := range l.nodes {
				l.sh("ip", "-n", n.ns, "route", "add", "default", "via", clientAddr)
			}
			for _, ns := range []string{l.client, near.ns, far.ns} {
				l.serve(ns, taskPort)
			}
			reaches := func(who, ns, from, to, server string) {
				t.Helper()
				l.await(fmt.Sprintf("%s reaches %s at %s", who, server, to), func() bool {
					s, err := dial(ns, "tcp", from, to)
					if err != nil {
						return false
					}
					defer s.Close()
					return s.server == server
				})
			}
			port := fmt.Sprint(taskPort)
			reaches("a container on the network", near.ns, "", net.JoinHostPort(vip, port), far.ns)
			for _, a := range outside {
				for who, ns := range map[string]string{"another container": other.ns, "the node": l.nodes[0].ns, "a container of the engine": plain} {
					reaches(who, ns, "", net.JoinHostPort(a, port), l.client)
				}
			}

			// A client there reaches a service that is not on the network, through both nodes.
			l.out[far], l.out[other] = true, false
			l.serve(other.ns, taskPort)
			l.settle()
			for _, n := range l.nodes {
				for _, a := range outside {
					reaches("the client "+a, l.client, a+":0", netip.AddrPortFrom(n.addr, published).String(), other.ns)
				}
			}
		})
	}
}
