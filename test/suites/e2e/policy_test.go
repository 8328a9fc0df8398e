package e2e

import (
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/labname"
)

// ballot is a lab with the voting app.
type ballot struct {
	*cluster
	// server is a port of the machine outside.
	server string
}

// TestPolicy learns the rules of the voting app from its traffic, and enforces them. node3 has no eBPF.
func TestPolicy(t *testing.T) {
	requireMachine(t)
	c := prepare(t, labname.Of("e2e-policy"))
	flags := c.wrap(lab.Meshd)
	flags("node1", "--prefer-offline-images")
	flags("node2", "--prefer-offline-images")
	flags("node3", "--prefer-offline-images --datapath bridge")
	c.up("--nodes", "3", "--managers", "1")
	c.loadSample()
	c.must("meshctl", "lab", "load", "--name", c.name, "../../../build/voting/app.tar")
	c.mustDocker("node1", "load", "-i", "../../../build/voting/databases.tar")
	c.mustDocker("node1", "node", "update", "--label-add", "data=here", "node1")
	c.mustDocker("node1", "secret", "create", "voting-password", temporary(t, "sesame"))
	_, outside := c.serveNames(nil)
	for _, step := range []struct {
		name string
		run  func(*testing.T, ballot)
	}{
		{"without rules", testWithoutRules},
		{"suggested rules", testSuggestedRules},
		{"updates", testUpdatesUnderPolicy},
		{"silent nodes", testSilentNodes},
	} {
		if !t.Run(step.name, func(t *testing.T) { step.run(t, ballot{c.sub(t), net.JoinHostPort(outside, "53")}) }) {
			return // later steps build on earlier ones
		}
	}
}

// testWithoutRules shows that the connections which later steps find refused are possible at all.
func testWithoutRules(t *testing.T, b ballot) {
	b.deploy()
	for service, n := range map[string]int{"vote": 2, "redis": 1, "worker": 1, "db": 1, "result": 1} {
		b.running("node1", "voting_"+service, n)
	}
	b.votes("node2", "node3", "a", "a=1 b=0")
	for pair, results := range b.attempts(true)() {
		if slices.ContainsFunc(results, func(r string) bool { return r != connected }) {
			t.Errorf("%s: %q", pair, results)
		}
	}
}

// testSuggestedRules turns on audit mode while the app has its connections to the databases open already.
func testSuggestedRules(t *testing.T, b ballot) {
	before := b.taskIDs()
	b.policy("default", "--stack", "voting", "audit")
	b.votes("node3", "node2", "b", "a=1 b=1")
	rules := b.policy("suggest", "voting")
	t.Log(rules)
	b.deploy("-c", temporary(t, "version: \"3.8\"\n"+rules)) // the docker client wants the same version in all files
	b.policy("default", "--stack", "voting", "deny")

	b.votes("node1", "node3", "a", "a=2 b=1")
	b.resultByHostName("a=2 b=1")
	checkOnlyNeeded(t, b.attempts(false)())
	if after := b.taskIDs(); !slices.Equal(after, before) {
		t.Errorf("the tasks changed from %v to %v", before, after)
	}
	denied := b.meshctl("node1", "net", "flows", "--denied")
	if !slices.ContainsFunc(strings.Split(denied.out, "\n"), func(line string) bool {
		return strings.Contains(line, "voting_worker") && strings.Contains(line, "voting_vote")
	}) {
		t.Errorf("the refusal of worker to vote is not listed: %v", denied)
	}
	bundle := filepath.Join(t.TempDir(), "report.tar.gz")
	b.prints(b.meshctl("node1", "doctor", "--bundle", bundle), "Wrote")
	b.prints(b.run(t, "tar", "tar", "-xOf", bundle, "--wildcards", "*/denied.json"), "voting_worker")
}

// testSilentNodes checks that rules hold without meshd, and that a change is not in force until it is back.
func testSilentNodes(t *testing.T, b ballot) {
	try := b.attempts(false)
	silent := b.tasks("node1", "voting_worker")[0].Node
	for _, node := range []string{"node2", "node3"} {
		b.signal(node, lab.Meshd, syscall.SIGKILL)
	}
	b.mustDocker("node1", "service", "update", "--detach", "--label-add", "mesh.allow.to=redis:6379,db:5432,192.0.2.1", "voting_worker")
	b.refused(b.meshctl("node1", "policy", "wait", "--timeout", "1s"), silent)
	checkOnlyNeeded(t, try())
	for _, node := range []string{"node2", "node3"} {
		b.must("meshctl", "lab", "start", "--name", b.name, node)
	}
	b.policy("wait")
}

// layout puts clients of the databases on both data paths. The subnet is small, so that new tasks get used addresses. Without a health
// check, a task can get a request before it listens.
const layout = `
version: "3.8"
services:
  vote: {healthcheck: &check {test: [CMD, /voting, check], interval: 2s}, deploy: {placement: {constraints: [node.role == worker]}}}
  worker: {deploy: {placement: {constraints: [node.hostname == node3]}}}
  result: {healthcheck: *check, deploy: {placement: {constraints: [node.hostname == node2]}}}
networks:
  front: {ipam: {config: [{subnet: 10.41.0.0/27}]}}
`

func (b ballot) deploy(args ...string) {
	b.t.Helper()
	files := []string{"-c", "../../../examples/voting/stack.yaml", "-c", temporary(b.t, layout)}
	b.mustDocker("node1", slices.Concat([]string{"stack", "deploy", "--resolve-image", "never"}, files, args, []string{"voting"})...)
}

// policy runs a subcommand of meshctl policy that has to succeed.
func (b ballot) policy(args ...string) string {
	b.t.Helper()
	r := b.meshctl("node1", append([]string{"policy"}, args...)...)
	if r.code != 0 {
		b.t.Fatalf("policy %v: %v", args, r)
	}
	return r.out
}

func (b ballot) taskIDs() []string {
	return slices.Sorted(strings.FieldsSeq(b.mustDocker("node1", "stack", "ps", "-q", "--filter", "desired-state=running", "voting")))
}

// connected is the result of an attempt that succeeded.
const connected = "connected"

// attempts returns a function that connects from each task of the app to the outside, and to the virtual IPs and tasks of the other services.
// It returns the results by "client>server". With neighbours, it leaves out services without a common network.
func (b ballot) attempts(neighbours bool) func() map[string][]string {
	networks := map[string]string{"vote": "front", "redis": "front", "worker": "front back", "db": "back", "result": "back"}
	targets := map[string][]string{"outside": {b.server}}
	for service, port := range map[string]string{"vote": "80", "redis": "6379", "db": "5432", "result": "80"} { // worker does not listen
		for _, addr := range b.addressesOn("voting_"+networks[service], "voting_"+service) {
			targets[service] = append(targets[service], net.JoinHostPort(addr, port))
		}
	}
	const script = `for to; do set -- $to; echo "$1 $(timeout 10 bash -c "</dev/tcp/${2/://} && echo ` + connected + `" 2>&1 | head -1)"; done`
	commands := map[task][]string{}
	for client, own := range networks {
		for _, tk := range b.tasks("node1", "voting_"+client) {
			commands[tk] = []string{"nsenter", "-t", strconv.Itoa(b.pid(tk)), "-n", "env", "LC_ALL=C", "bash", "-c", script, "bash"}
			for server, addrs := range targets {
				if server == client || neighbours && !strings.Contains(own, networks[server]) {
					continue
				}
				for _, addr := range addrs {
					commands[tk] = append(commands[tk], client+">"+server+" "+addr)
				}
			}
		}
	}
	return func() map[string][]string { return b.resultsOf(commands) }
}

func (b ballot) resultsOf(commands map[task][]string) map[string][]string {
	results := map[string][]string{}
	for tk, command := range commands {
		r := b.on(tk.Node, command...)
		if r.code != 0 {
			b.t.Fatalf("in %s: %v", tk.Name, r)
		}
		for line := range strings.SplitSeq(r.out, "\n") {
			pair, outcome, _ := strings.Cut(line, " ")
			results[pair] = append(results[pair], outcome)
		}
	}
	return results
}

// addressesOn returns the virtual IP of a service on a network, and the addresses of its tasks.
func (b ballot) addressesOn(network, service string) (addrs []string) {
	id := b.mustDocker("node1", "network", "inspect", "--format", "{{.ID}}", network)
	all := b.mustDocker("node1", "service", "inspect", "--format", fmt.Sprintf(`{{range .Endpoint.VirtualIPs}}{{if eq .NetworkID %q}}{{.Addr}}{{end}}{{end}}`, id), service)
	for _, tk := range b.tasks("node1", service) {
		all += " " + b.mustDocker("node1", "inspect", "--type", "task", "--format", fmt.Sprintf(`{{range .NetworksAttachments}}{{if eq .Network.ID %q}}{{index .Addresses 0}}{{end}}{{end}}`, id), tk.ID)
	}
	for prefix := range strings.FieldsSeq(all) {
		addr, _, _ := strings.Cut(prefix, "/")
		addrs = append(addrs, addr)
	}
	return addrs
}

// checkOnlyNeeded checks that the connections that the app needs succeeded, and that all others were refused and did not time out.
func checkOnlyNeeded(t *testing.T, attempts map[string][]string) {
	t.Helper()
	if len(attempts) != 21 { // five clients and five servers, of which four are also clients
		t.Errorf("only these pairs were tried: %v", slices.Sorted(maps.Keys(attempts)))
	}
	for pair, results := range attempts {
		want := "Connection refused"
		if slices.Contains([]string{"vote>redis", "worker>redis", "worker>db", "result>db"}, pair) {
			want = connected
		}
		if slices.ContainsFunc(results, func(r string) bool { return !strings.HasSuffix(r, want) }) {
			t.Errorf("%s: %q, want %q", pair, results, want)
		}
	}
}
