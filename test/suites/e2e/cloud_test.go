package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/meshd/meshd/test/support/labname"
)

// cloudRouter makes the lab's client the router of the subnet 10.0.1.0/24, with another machine of the cloud behind it. It translates
// 203.0.113.N to 10.0.1.N and back, but not for a machine that calls its own public address.
const cloudRouter = `set -e
ip addr add 10.0.1.200/24 dev eth0
ip addr add 10.0.101.5/32 dev lo
sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.all.send_redirects=0 net.ipv4.conf.eth0.send_redirects=0
nft 'add table ip cloud; add chain ip cloud in { type filter hook prerouting priority raw; }; add chain ip cloud out { type filter hook postrouting priority 0; }'
for n in 1 2; do
	nft "add rule ip cloud in ip daddr 203.0.113.$n ip saddr != 10.0.1.$n ip daddr set 10.0.1.$n"
	nft "add rule ip cloud out ip saddr 10.0.1.$n ip saddr set 203.0.113.$n"
done`

// cloudMachine connects node $0 to that subnet, with a route to all of 10.0.0.0/8.
const cloudMachine = `set -e
ip addr add 10.0.1.$0/24 dev eth0
ip route add 10.0.0.0/8 via 10.0.1.200
ip route add 203.0.113.0/24 via 10.0.1.200 src 10.0.1.$0`

// TestCloud runs a swarm in a cloud's subnet: with wide routes, behind 1:1 NAT, and beside other tunnels on its ports.
func TestCloud(t *testing.T) {
	requireMachine(t)
	c := up(t, labname.Of("e2ecloud"), "--nodes", "2", "--bare")
	c.loadSample()
	says := func(r result, want ...string) {
		t.Helper()
		for _, w := range want {
			if !strings.Contains(r.out+r.err, w) {
				t.Errorf("want %q in %v", w, r)
			}
		}
	}
	works := func(r result) result {
		t.Helper()
		if r.code != 0 {
			t.Fatal(r)
		}
		return r
	}
	tunnel := func(node, name string, port int) {
		works(c.on(node, "sh", "-c", "ip link add $0 type vxlan id 9 dstport $1 && ip link set $0 up", name, fmt.Sprint(port)))
	}
	works(c.outside("sh", "-c", cloudRouter))
	works(c.on("node1", "sh", "-c", cloudMachine, "1"))
	works(c.on("node2", "sh", "-c", cloudMachine, "2"))
	works(c.on("node2", "ip", "route", "add", "10.64.9.0/24", "via", "10.0.1.200", "table", "52"))
	tunnel("node1", "calico", 4789)
	tunnel("node1", "vpn1", 51820)
	tunnel("node2", "vpn2", 51830)

	says(works(c.meshctl("node1", "swarm", "init", "--advertise-addr", "203.0.113.1")),
		"203.0.113.1, which is not an address of this machine", "by the device calico, so this swarm uses UDP port 4799", "by the device vpn1, so this swarm uses UDP port 51830")
	token := c.mustDocker("node1", "swarm", "join-token", "-q", "worker")
	joined := works(c.meshctl("node2", "swarm", "join", "--advertise-addr", "203.0.113.2", "--token", token, "203.0.113.1:2377"))
	says(joined, "port 51830/udp is in use on this machine by the device vpn2")
	if strings.Contains(joined.err, "not an address of this machine") {
		t.Errorf("a warning about an address that the manager sees: %v", joined)
	}

	c.mustDocker("node1", "network", "create", "--driver", "overlay", "front")
	if got := c.mustDocker("node1", "network", "inspect", "--format", "{{range .IPAM.Config}}{{.Subnet}}{{end}}", "front"); got != "10.80.0.0/18" {
		t.Errorf("the first network has the subnet %s, want 10.80.0.0/18: away from the cloud's network and from the second node's route", got)
	}
	c.mustDocker("node1", "network", "create", "--driver", "overlay", "--subnet", "10.0.64.0/18", "old")
	c.mustDocker("node1", "network", "create", "--driver", "overlay", "--opt", "encrypted", "hidden")
	c.create("web", "--mode", "global", "--network", "front", "--publish", "8080:8080", image)
	c.create("legacy", "--constraint", "node.hostname==node1", "--network", "old", image)
	c.running("node1", "web", 2)
	c.running("node1", "legacy", 1)
	reachEachOther := func(service string) {
		t.Helper()
		for _, tk := range c.tasks("node1", service) {
			for _, addr := range c.gives(tk, 2, "tasks."+service) {
				c.eventually(tk.Name+" reaches "+addr, func() error { return failure(c.in(tk, "sample", "get", "-timeout", "2s", "http://"+addr+":8080/")) })
			}
		}
	}
	reachEachOther("web")
	for _, tk := range c.tasks("node1", "web") { // only the machine itself refuses a connection
		says(c.in(tk, "sample", "get", "http://10.0.101.5:1/"), "connection refused")
	}
	says(c.meshctl("node1", "doctor"), "network old (10.0.64.0/18) is in 10.0.0.0/16")

	c.create("secret", "--mode", "global", "--network", "hidden", image)
	c.running("node1", "secret", 2)
	reachEachOther("secret")
}

func failure(r result) error {
	if r.code != 0 {
		return fmt.Errorf("%v", r)
	}
	return nil
}
