package e2e

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/repairs"
	"github.com/meshd/meshd/test/support/savedrules"
)

// strictFirewall drops everything in all directions, apart from two ports, neighbour discovery and what belongs to a connection.
const strictFirewall = `table inet strict {
	chain usual { ct state established,related accept; icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept; }
	chain incoming { type filter hook input priority 0; policy drop; iif lo accept; tcp dport { 80, 8080 } accept; jump usual; }
	chain through { type filter hook forward priority 0; policy drop; jump usual; }
	chain outgoing { type filter hook output priority 0; policy drop; oif lo accept; jump usual; }
}`

// bootWithRules starts meshd after it has loaded the node's file of rules, if the node has just booted. node2 has no eBPF.
const bootWithRules = `#!/bin/sh -e
case "$*" in */node2/*) node=node2; set -- "$@" --datapath=bridge;; *) node=node1;; esac
nft list tables | grep -q strict || nft -f %s/$node
exec %s "$@" --prefer-offline-images
`

// TestStrictFirewall runs a node of each driver behind a firewall that drops by default, also what the node sends. The nodes then boot
// with the rules that they have saved, which include those of meshd.
func TestStrictFirewall(t *testing.T) {
	requireMachine(t)
	c, dir, nodes := prepare(t, labname.Of("e2estrict")), t.TempDir(), []string{"node1", "node2"}
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	write("meshd", fmt.Sprintf(bootWithRules, dir, filepath.Join(c.bin, "meshd")))
	write("node1", "") // it has to admit node2 first
	write("node2", strictFirewall)
	c.env = append(c.env, "MESHD="+filepath.Join(dir, "meshd"))
	c.up("--nodes", "2", "--managers", "1")
	c.loadSample()
	c.script("node1", "nft '"+strictFirewall+"'")

	floating := netip.MustParseAddr(c.address("node2")).Next().Next().String()
	c.mesh("node1", "address", "create", floating)
	c.mustDocker("node1", "network", "create", "--driver", "overlay", "--ipv6", "plain")
	c.mustDocker("node1", "network", "create", "--driver", "overlay", "--opt", "encrypted", "sealed")
	for name, flags := range map[string]string{
		"web": "--network plain -p 8080:8080 -p 9000:9000/udp -l mesh.allow.from=caller,outside,node " +
			"-l mesh.http.port=8080 -l mesh.http.tls=off -l mesh.http.host=" + floating,
		"vault":  "--network sealed -p 8081:8080 -l mesh.lb.affinity=10m",
		"caller": "--network plain --network sealed -l mesh.allow.to=web,vault,example.com:443 -l mesh.egress=" + floating,
	} {
		c.create(name, strings.Fields("--mode global "+flags+" "+image)...)
	}
	works := func() {
		for _, service := range []string{"web", "vault", "caller"} {
			c.running("node1", service, len(nodes))
		}
		for _, node := range nodes {
			from := c.taskOf("caller", node)
			c.gives(from, len(nodes), "tasks.vault")
			c.reachesAll(from, "http://web:8080/", len(nodes))
			c.answers(c.address(node) + ":8080")
			c.eventually("the encrypted network works", func() error {
				return failure(c.in(from, "sample", "get", "-n", "8", "http://tasks.vault:8080/"))
			})
			c.eventually("the kernel of "+node+" follows the plan", func() error { return failure(c.meshctl(node, "net", "check")) })
		}
		for _, node := range nodes {
			c.mesh("node1", "address", "move", floating, "--to", node)
			c.eventually("the proxy of "+node+" reaches the tasks", func() error {
				return failure(c.outside("sample", "get", "-n", "8", "http://"+floating+"/"))
			})
		}
	}
	works()

	for _, node := range nodes {
		saved := c.on(node, "nft", "list", "ruleset").out + "\n"
		if err := savedrules.Check(saved); err != nil || savedrules.Ours(saved) == "" {
			t.Fatalf("%s: %v\n%s", node, err, saved)
		}
		write(node, saved)
	}
	c.must("meshctl", "lab", "kill", "--name", c.name, "node2")
	c.must("meshctl", "lab", "kill", "--name", c.name, "node1")
	for _, node := range nodes {
		c.must("meshctl", "lab", "start", "--name", c.name, node)
	}
	c.eventually("all nodes are ready", func() error { return readyNodes(c, "node1", len(nodes)) })
	works()

	c.noProblems()
	repairs.Provoke(t, c.name)
	c.script("node2", `nft insert rule inet strict outgoing oifname '"mv*"' udp sport 53 drop`)
	c.doctorSays("port 53 of this machine to containers (interfaces mv*): rules that refuse packets are in inet strict outgoing.")
}
