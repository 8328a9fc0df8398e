package tasknetwork

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/overlay/userchain"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/labtest"
	"github.com/meshd/meshd/test/support/long"
	"github.com/meshd/meshd/test/support/repairs"
)

var rulesFlag = flag.Int("network.rules", long.Size(40, 1500), "the number of generated chains in TestDifferingRulesAreNamed")

// The plain container and the task have the same ports inside, and these published ones.
const plainPort, taskPort = 6000, 6100

// inPayload is a part of each request and response. A shorter text would also match headers by chance.
const inPayload = "12345"

// ruleMatches returns the common matches of iptables. A rule has at most one of each group.
func ruleMatches() [][]string {
	return [][]string{
		{"-i br-+", "-i $bridge", "! -i br-+", "-i docker+", "-i eth0", "! -i eth0"},
		{"-o br-+", "-o $bridge", "! -o br-+", "-o eth0"},
		{"-s $client", "! -s $client", "-s $container", "-s $subnet", "-s 172.16.0.0/12", "! -s 172.16.0.0/12", "-s 10.0.0.0/8",
			"-m iprange --src-range $container-$container"},
		{"-d $client", "! -d $client", "-d $container", "-d 172.16.0.0/12", "-d $node", "-m addrtype --dst-type LOCAL"},
		{"-p tcp", "-p udp", "-p tcp --dport 5000", "-p udp --dport 5000", "-p tcp --dport 6000:6199", "-p tcp ! --dport 5000",
			"-p tcp --sport 5000", "-p udp -m multiport --ports 5000,5001", "-p tcp --syn", "-p tcp ! --syn", "-p tcp --tcp-flags PSH PSH"},
		{"-m conntrack --ctstate NEW", "-m conntrack --ctstate ESTABLISHED,RELATED", "-m conntrack ! --ctstate NEW",
			"-m conntrack --ctstate DNAT", "-m conntrack --ctorigdstport 6000:6199", "-m conntrack --ctdir REPLY", "-m state --state INVALID"},
		{"-m length --length 500:1500", "-m length --length 0:100", "-m string --algo bm --string " + inPayload, "-m ttl --ttl-lt 64",
			"-m mark --mark 0", "-m connbytes --connbytes 2: --connbytes-dir both --connbytes-mode packets", "-m comment --comment -j"},
	}
}

func generateRules(r *rand.Rand) (rules []string) {
	for i := range 1 + r.IntN(3) {
		rule := ""
		for _, group := range ruleMatches() {
			if r.IntN(4) == 0 {
				rule += group[r.IntN(len(group))] + " "
			}
		}
		targets := []string{"DROP", "deny"}
		if i > 0 { // only the last rule must deny
			targets = append(targets, "RETURN", "RETURN", "ACCEPT")
		}
		rules = slices.Insert(rules, 0, rule+"-j "+targets[r.IntN(len(targets))])
	}
	return rules
}

// ruleSite has a plain container and a task on the same node.
type ruleSite struct {
	*site
	plain, task host
	variables   *strings.Replacer
}

func newRuleSite(t *testing.T) *ruleSite {
	s := &ruleSite{site: newSite(t, 1)}
	repairs.Provoke(t, s.Name()) // meshd calls DOCKER-USER only while it has rules
	const project = `{services: {app: {image: meshd/sample, command: [sleep, 24h], ports: ["%d:5000", "%[1]d:5000/udp"]}}}`
	s.save("plain/compose.yaml", fmt.Sprintf(project, plainPort))
	s.save("ours/compose.yaml", fmt.Sprintf(project, taskPort))
	s.compose("-f", "plain/compose.yaml", "up", "--detach")
	s.meshctl("compose", "-f", "ours/compose.yaml", "up", "--detach")
	s.plain, s.task = s.container(0, "com.docker.compose.project=plain"), s.container(0, "com.docker.swarm.service.name=ours_app")
	for _, h := range []host{s.plain, s.task, s.client} {
		serveEcho(t, h, "4", netip.AddrPortFrom(netip.IPv4Unspecified(), echoPort))
	}
	node := s.nodes[0]
	route := strings.Fields(node.sh(t, fmt.Sprint("ip route show match ", s.plain.addrs[0], " scope link")))
	s.variables = strings.NewReplacer("$bridge", route[2], "$subnet", route[0], "$container", s.plain.addrs[0].String(),
		"$client", s.client.addrs[0].String(), "$node", node.addrs[0].String())
	// With a rule that stays, INPUT calls the chain all the time.
	node.sh(t, "iptables -w -N deny; iptables -w -A deny -j DROP; iptables -w -I DOCKER-USER -s 203.0.113.7 -j DROP")
	eventually.True(t, "INPUT calls DOCKER-USER", func() bool { return strings.Contains(node.sh(t, "iptables -w -S INPUT"), "DOCKER-USER") })
	return s
}

// differing reports whether the container and the task differ in calls from outside, and in their own calls.
func (s *ruleSite) differing(patience time.Duration) (published, own bool) {
	var works [2][4]bool
	var calls sync.WaitGroup
	for i, h := range []host{s.plain, s.task} {
		at := netip.AddrPortFrom(s.nodes[0].addrs[0], []uint16{plainPort, taskPort}[i])
		for j, c := range []call{{size: 600, response: 600}, {udp: true, size: 600, response: 600}} {
			calls.Go(func() { works[i][j] = c.run(s.client, 0, at, patience).failure == "" })
			calls.Go(func() {
				works[i][2+j] = c.run(h, 0, netip.AddrPortFrom(s.client.addrs[0], echoPort), patience).failure == ""
			})
		}
	}
	calls.Wait()
	return [2]bool(works[0][:]) != [2]bool(works[1][:]), [2]bool(works[0][2:]) != [2]bool(works[1][2:])
}

// named reports whether meshd names rules for the published ports, and for the task's own calls.
func (s *ruleSite) named() (published, own bool) {
	out, err := s.run(0, "", "curl", "--silent", "--unix-socket", s.infos[0].Socket, "http://meshd/mesh/net/check")
	labtest.Must(s.t, err)
	var check report.Check
	labtest.Must(s.t, json.Unmarshal([]byte(out), &check))
	for _, c := range check.UserChains {
		ports := []userchain.Port{
			{Protocol: "tcp", Published: taskPort, Target: echoPort}, {Protocol: "udp", Published: taskPort, Target: echoPort},
		}
		published, own = published || len(c.Differing(ports)) > 0, own || len(c.DifferingForTasks()) > 0
	}
	return published, own
}

// If generated rules treat a task in another way than a container of Docker, meshd names one of them. It may also name others, since a
// rule can differ for calls that this test does not make.
func TestDifferingRulesAreNamed(t *testing.T) {
	t.Parallel()
	s := newRuleSite(t)
	counts := map[string]int{}
	for seed := range *rulesFlag {
		rules := generateRules(rand.New(rand.NewPCG(uint64(seed), 0)))
		var insert, remove string
		for _, rule := range slices.Backward(rules) {
			rule = s.variables.Replace(rule)
			insert += "iptables -w -I DOCKER-USER " + rule + " || echo unsupported\n"
			remove += "iptables -w -D DOCKER-USER " + rule + " || true\n"
		}
		if strings.Contains(s.nodes[0].sh(t, insert), "unsupported") {
			counts["not supported by this kernel"]++
		}
		published, own := s.differing(briefly)
		namesPublished, namesOwn := s.named()
		if published && !namesPublished || own && !namesOwn { // the machine may have been busy
			published, own = s.differing(5 * time.Second)
		}
		if published && !namesPublished || own && !namesOwn {
			t.Errorf("seed %d: published ports differ: %t, named: %t; own calls differ: %t, named: %t\n%s",
				seed, published, namesPublished, own, namesOwn, strings.Join(rules, "\n"))
		}
		counts[fmt.Sprintf("differ %t, named %t", published || own, namesPublished || namesOwn)]++
		s.nodes[0].sh(t, remove)
	}
	t.Log(counts)
	if counts["differ true, named true"] == 0 || counts["differ false, named false"] < *rulesFlag/8 {
		t.Errorf("want some rules that differ, and an eighth that are equivalent and not named: %v", counts)
	}
}

func TestRestrictedRangeReplacesRule(t *testing.T) {
	t.Parallel()
	s := newRuleSite(t)
	s.nodes[0].sh(t, s.variables.Replace("iptables -w -I DOCKER-USER -i br-+ -d $client -m conntrack --ctstate NEW -j DROP"))
	advice := s.variables.Replace("meshctl policy restrict $client/32")
	if out, err := s.tryMeshctl("compose", "-f", "plain/compose.yaml", "up", "--take-over"); err == nil || !strings.Contains(out, advice) {
		t.Errorf("want the take-over to stop with the advice %q, got %v: %s", advice, err, out)
	}
	if out, _ := s.tryMeshctl("doctor"); !strings.Contains(out, advice) {
		t.Errorf("the doctor does not advise %q: %s", advice, out)
	}
	s.meshctl(strings.Fields(advice)[1:]...)
	if _, own := s.differing(briefly); own {
		t.Error("the task still reaches the range")
	}
	if out, _ := s.tryMeshctl("doctor"); strings.Contains(out, "DOCKER-USER") {
		t.Errorf("the doctor still names the rule: %s", out)
	}
}
