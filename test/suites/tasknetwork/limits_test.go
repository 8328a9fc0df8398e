package tasknetwork

import (
	"net/netip"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/labtest"
	"github.com/meshd/meshd/test/support/need"
	"github.com/meshd/meshd/test/support/repairs"
)

// limit is the name of a row in the manual's table.
type limit string

// The rows that generated cases can fall under.
const (
	listener        limit = "Listeners"
	dockerUser      limit = "DOCKER-USER"
	openConnections limit = "Open connections"
	redirect        limit = "REDIRECT"
	mtu             limit = "MTU"
	oddPackets      limit = "Unusual packets"
)

// tableRow matches the name of a row, and its last column: a command, and the words with which that names the cause.
var tableRow = regexp.MustCompile("(?m)^\\| \\*\\*(.+?)\\.\\*\\* .*\\| `(doctor|net trace)[^`]*`: (.+) \\|$")

func TestLimitsAreNamed(t *testing.T) {
	t.Parallel()
	s := startSite(t, lab.Options{Nodes: 2, Trusted: true}) // some limits are those of the plain tunnel
	node := s.nodes[0]
	s.meshctl("network", "create", "--driver", "overlay", "--ipv6", "net")
	s.meshctl("service", "create", "--quiet", "--name", "app", "--network", "net", "--constraint", "node.hostname==node1",
		"--publish", "6000:5000", "--publish", "6000:5000/udp", "--publish", "6001:5001", "--label", "mesh.allow.to=any",
		"--cap-add", "NET_ADMIN", "meshd/sample", "sleep", "1h")
	app := s.container(0, "com.docker.swarm.service.name=app")
	serveEcho(t, app, "4", netip.AddrPortFrom(netip.IPv4Unspecified(), 5000))
	serveEcho(t, app, "4", netip.AddrPortFrom(app.addrs[0], 5001))
	floating := s.labAddr(0, furtherAddr).String()
	s.meshctl("address", "create", floating)
	repairs.Provoke(t, s.Name())
	node.sh(t, "ip address add 2001:db8::1/128 dev lo; iptables -w -I DOCKER-USER -p tcp --dport 5000 -j DROP")
	node.sh(t, "iptables -w -I DOCKER-USER -i br-+ -d 192.0.2.1 -j DROP")
	// As vmxnet3 does, the second node's card gives TCP in the tunnel a wrong checksum.
	need.Programs(t, "ethtool")
	s.nodes[1].sh(t, `ethtool -K eth0 tx off; nft 'table netdev card { chain out { type filter hook egress device eth0 priority 0;
		udp dport 4789 @th,224,16 0x0800 @th,312,8 6 @ih,464,16 set 0x1234; }; }'`)

	said := map[string]string{}
	said["doctor"], _ = s.tryMeshctl("doctor", "--all")
	own := node.addrs[0].String()
	for _, to := range []string{"app:5000/udp", own + ":6000", own + ":6000/udp", own + ":80", floating + ":6000"} {
		out, _ := s.tryMeshctl("net", "trace", "app.1", to)
		said["net trace"] += out
	}
	if !strings.Contains(said["doctor"], "node2 -> node1: TCP in the tunnel") || strings.Contains(said["doctor"], "node1 -> node2: TCP") {
		t.Errorf("want a finding about the second node's checksums only, got:\n%s", said["doctor"])
	}
	manual, err := os.ReadFile(need.Path("docs/differences.md"))
	labtest.Must(t, err)
	rows := map[limit]bool{}
	for _, row := range tableRow.FindAllStringSubmatch(string(manual), -1) {
		rows[limit(row[1])] = true
		for words := range strings.SplitSeq(row[3], ", or ") {
			if !strings.Contains(said[row[2]], strings.Trim(words, `"`)) {
				t.Errorf("%s: %s does not say %s:\n%s", row[1], row[2], words, said[row[2]])
			}
		}
	}
	if all := strings.Count(string(manual), "\n| **"); all != len(rows) {
		t.Errorf("only %d of %d rows say what names them", len(rows), all)
	}
	for _, l := range []limit{listener, dockerUser, openConnections, redirect, mtu, oddPackets} {
		if !rows[l] {
			t.Errorf("the manual has no row %s", l)
		}
	}
}
