package main

import (
	"bytes"
	"errors"
	"fmt"
	"os/exec"

	"github.com/meshd/meshd/cmd/meshctl/lab"
)

// plainWays sets up two paths that use only the kernel's routing, without any swarm, isolation or load balancing: between network
// namespaces on two nodes, and from outside through one node to another. They show how much of the bare path can be kept at all. The
// addresses are reserved for documentation (RFC 5737), so they overlap no lab. The caller must call stop even after an error.
func (b *netBench) plainWays() (_ []way, stop func() error, err error) {
	const first, second = "198.51.100", "203.0.113" // the /24 networks of the two namespaces
	const netns, inside, behind, outside = "plain", second + ".2", "192.0.2.2", "192.0.2.1"
	namespace := func(own, other, via string) string {
		return fmt.Sprintf(`ip netns add %[1]s
			ip link add %[1]s type veth peer name eth0 netns %[1]s
			ip address add %[2]s.1/24 dev %[1]s
			ip link set %[1]s up
			ip -n %[1]s address add %[2]s.2/24 dev eth0
			ip -n %[1]s link set eth0 up
			ip -n %[1]s route add default via %[2]s.1
			ip route add %[3]s.0/24 via %[4]s
			echo 1 >/proc/sys/net/ipv4/ip_forward # otherwise meshd forwards only for its containers
			timeout 60 sh -c 'while nft list table ip meshd_transit >/dev/null 2>&1; do sleep 0.2; done'
			`, netns, own, other, via)
	}
	node1, node2 := b.address["node1"], b.address["node2"]
	scripts := map[string]string{
		"node1": namespace(first, second, node2) + fmt.Sprintf(`
			for settings in all eth0; do echo 0 >/proc/sys/net/ipv4/conf/$settings/send_redirects; done
			ip route add %s via %s
			ip route add %s dev eth0`, behind, node2, outside),
		"node2":    namespace(second, first, node1) + fmt.Sprintf("ip address add %s dev lo; ip route add %s via %s", behind, outside, node1),
		lab.Client: fmt.Sprintf("ip address add %[1]s dev eth0; ip route add %[2]s via %[3]s src %[1]s", outside, behind, node1),
	}
	for node, script := range scripts {
		var out bytes.Buffer
		cmd := exec.Command("sh", "-ec", script)
		cmd.Stdout, cmd.Stderr = &out, &out
		if err := b.lab.Exec(node, cmd); err != nil {
			return nil, func() error { return nil }, fmt.Errorf("plain routes on %s: %w: %s", node, err, bytes.TrimSpace(out.Bytes()))
		}
	}
	serve := inNetns(netns, b.sample, "bench-serve", "-listen", at(inside, netPort))
	stopInside, stopBehind := b.background("node2", exec.Command(serve[0], serve[1:]...)), b.serveOn("node2", behind)
	return []way{
		{name: "namespace to namespace, plain routing", node: "node1", netns: netns, target: at(inside, netPort), against: []string{bareNodes, acrossNodes}},
		{name: "outside to node through another, plain routing", node: lab.Client, target: at(behind, netPort), against: []string{bareOutside, farPort}},
	}, func() error { return errors.Join(stopInside(), stopBehind()) }, nil
}

// inNetns returns a command line that runs another one in a network namespace of "ip netns".
func inNetns(name string, args ...string) []string {
	return append([]string{"nsenter", "--net=/run/netns/" + name}, args...)
}
