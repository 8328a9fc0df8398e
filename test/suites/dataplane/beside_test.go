package dataplane

import (
	"strings"
	"testing"

	"github.com/meshd/meshd/overlay"
)

// dockerRules are the iptables NAT rules with which an engine in a Docker swarm forwards a published port to that swarm's load balancer.
const dockerRules = `
table ip nat {
	chain ingress {
		tcp dport 8080 dnat to 172.18.0.2:8080
		udp dport 8080 dnat to 172.18.0.2:8080
	}
	chain prerouting {
		type nat hook prerouting priority -100;
		fib daddr type local jump ingress
	}
	chain output {
		type nat hook output priority -100;
		fib daddr type local jump ingress
	}
	chain postrouting {
		type nat hook postrouting priority 100;
		oifname "docker_gwbridge" fib saddr type local masquerade
	}
}`

// A service is published both by meshd and by a Docker swarm on the same nodes. New connections go to meshd as soon as it has a backend, and to the Docker swarm
// when it has none. Existing connections do not move.
func TestPublishedPortBesideDockerSwarm(t *testing.T) {
	t.Parallel()
	for _, driver := range []overlay.Driver{overlay.DriverEBPF, overlay.DriverBridge} {
		t.Run(string(driver), func(t *testing.T) {
			l := newLab(t, "DATAPLANE_TEST_DRIVER="+string(driver))
			near, far := l.task(l.nodes[0]), l.task(l.nodes[1])
			l.serve(near.ns, taskPort)
			l.serve(far.ns, taskPort)
			n, docker := l.nodes[0], l.namespace("docker")
			l.sh("ip", "-n", n.ns, "link", "add", "docker_gwbridge", "type", "veth", "peer", "name", "eth0", "netns", docker)
			for _, side := range [][3]string{{n.ns, "docker_gwbridge", "172.18.0.1/16"}, {docker, "eth0", "172.18.0.2/16"}} {
				l.sh("ip", "-n", side[0], "addr", "add", side[2], "dev", side[1])
				l.sh("ip", "-n", side[0], "link", "set", side[1], "up")
			}
			l.sh("ip", "-n", docker, "route", "add", "default", "via", "172.18.0.1")
			l.sh("ip", "netns", "exec", n.ns, "sysctl", "-qw", "net.ipv4.ip_forward=1", "net.ipv4.conf.docker_gwbridge.route_localnet=1") // as the engine does
			l.serve(docker, published)
			l.filter(n, dockerRules)
			l.out = map[*task]bool{near: true, far: true}
			l.settle()

			callers := map[string][]string{l.client: {n.published()}, n.ns: {n.published()}}
			if driver == overlay.DriverEBPF {
				callers[n.ns] = append(callers[n.ns], "127.0.0.1:8080")
			}
			leadsTo := func(when string, want ...string) {
				t.Helper()
				for ns, targets := range callers {
					for _, to := range targets {
						for _, network := range []string{"tcp4", "udp4"} {
							for range 4 {
								s, err := call(ns, network, to, 1000)
								if err != nil {
									t.Errorf("%s: %s from %s to %s: %v", when, network, ns, to, err)
								} else if !strings.Contains(strings.Join(want, " "), s.server) {
									t.Errorf("%s: %s from %s to %s leads to %s, want %s", when, network, ns, to, s.server, want)
								}
							}
						}
					}
				}
			}
			leadsTo("no backend yet", docker)
			old, err := dial(l.client, "tcp4", "", n.published())
			l.check(err)
			defer old.Close()

			l.out = nil
			l.settle()
			leadsTo("with backends", near.ns, far.ns)
			l.check(old.echo("tcp4", 5000))
			young, err := dial(l.client, "tcp4", "", n.published())
			l.check(err)
			defer young.Close()

			l.filter(n, "delete table ip nat; "+dockerRules) // Docker adds its rules again when it restarts, and they must not take precedence then
			leadsTo("with newer rules of Docker", near.ns, far.ns)

			near.draining, far.draining = true, true
			l.settle()
			leadsTo("backends drain", docker)
			l.check(old.echo("tcp4", 5000))
			l.check(young.echo("tcp4", 5000))
			l.blame()
		})
	}
}
