package e2e

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/labname"
)

// TestVoting runs the voting app of examples/voting. All nodes pull its image from a registry with a password.
func TestVoting(t *testing.T) {
	requireMachine(t)
	for _, file := range []string{"app.tar", "databases.tar"} {
		if !isFile("../../../build/voting/" + file) {
			t.Fatalf("build/voting/%s is missing; run make voting-images", file)
		}
	}
	c := prepare(t, labname.Of("e2e-voting"))
	flags := c.wrap(lab.Meshd)
	flags("node3", "--prefer-offline-images")
	c.up("--nodes", "3", "--managers", "1")
	r := newRegistry(t, c)
	for _, step := range []struct {
		name string
		run  func(*testing.T, *registry)
	}{
		{"digests", testDigests},
		{"logins of compose", testComposeLogins},
		{"tags", testTags},
		{"refused", testRefused},
		{"registry away", testRegistryAway},
		{"stack images", testStackImages},
		{"slow cache", testSlowCache},
		{"local image", testLocalImage},
		{"one pull", testOnePull},
		{"built image", testBuiltImage},
		{"build and push", testBuildAndPush},
		{"stalled layer", testStalledLayer},
		{"packets vanish", testPacketsVanish},
		{"rollouts", testRollouts},
		{"relayed image", testRelayedImage},
		{"credential helper", func(t *testing.T, r *registry) { testCredentialHelper(t, r, flags) }},
		{"deploy", testDeploy},
		{"votes", testVotes},
	} {
		ok := t.Run(step.name, func(t *testing.T) {
			sub := *r
			sub.cluster = c.sub(t)
			step.run(t, &sub)
		})
		if !ok {
			return // later steps build on earlier ones
		}
	}
}

// testDeploy deploys the app. Redis and PostgreSQL are not in the registry. Only node1 has them, under names with the registry's address.
func testDeploy(t *testing.T, r *registry) {
	for _, file := range []string{"app.tar", "databases.tar"} {
		r.must(r.known, "node1", "load", "-i", "../../../build/voting/"+file)
	}
	for _, image := range []string{"redis", "postgres"} {
		r.must(r.known, "node1", "tag", "voting/"+image, r.addr+"/voting/"+image)
	}
	r.push("voting/app:latest", "voting/app:latest")
	r.mustDocker("node1", "node", "update", "--label-add", "data=here", "node1")
	r.mustDocker("node1", "secret", "create", "voting-password", temporary(t, "sesame"))
	r.env = append(r.env, "REGISTRY="+r.addr+"/")
	deploy := func(args ...string) {
		t.Helper()
		args = append(append([]string{"stack", "deploy", "--with-registry-auth"}, args...), "-c", "../../../examples/voting/stack.yaml", "voting")
		if got := r.as(r.known, "node1", args...); got.code != 0 {
			t.Fatalf("docker %s: %v", strings.Join(args, " "), got)
		}
	}
	deploy("--resolve-image", "never")
	if got := r.imageOf("voting_vote"); got != "voting/app:latest" {
		t.Errorf("with --resolve-image=never, the image is %s", got)
	}
	deploy()
	pinned := r.imageOf("voting_vote")
	if !strings.HasPrefix(pinned, "voting/app:latest@sha256:") {
		t.Errorf("the image is %s, without a digest", pinned)
	}
	r.push("meshd/sample:2", "voting/app:latest")
	deploy("--resolve-image", "changed")
	if got := r.imageOf("voting_vote"); got != pinned {
		t.Errorf("the file did not change, but the image changed from %s to %s", pinned, got)
	}
	for service, n := range map[string]int{"vote": 2, "redis": 1, "worker": 1, "db": 1, "result": 1} {
		r.running("node1", "voting_"+service, n)
	}
	r.credentialsStayOffDisks()
}

// votes sends a vote through one node, and waits for the result on another.
func (c *cluster) votes(through, seen, choice, want string) {
	c.t.Helper()
	voter := "voter=" + rand.Text() // a request that timed out may have been counted
	c.eventually("a vote for "+choice+" is accepted", func() error {
		got := c.outside("curl", "-sS", "--fail-with-body", "-m", "5", "-b", voter, "-d", "vote="+choice, "http://"+c.address(through)+":5000")
		if got.code != 0 || !strings.Contains(got.out, "a vote for "+choice) {
			return fmt.Errorf("%v", got)
		}
		return nil
	})
	c.eventually("the result is "+want, func() error {
		got := c.outside("curl", "-sS", "--fail-with-body", "-m", "5", "http://"+c.address(seen)+":5001")
		if got.code != 0 || got.out != want {
			return fmt.Errorf("%v", got)
		}
		return nil
	})
}

// resultByHostName waits for the result over HTTPS.
func (c *cluster) resultByHostName(want string) {
	c.t.Helper()
	root := temporary(c.t, c.meshctl("node1", "http", "root").out+"\n")
	c.eventually("the result is served by host name", func() error {
		got := c.outside("curl", "-sS", "-m", "5", "--cacert", root, "--resolve", "result.voting.internal:443:"+c.address("node3"), "https://result.voting.internal")
		if got.out != want {
			return fmt.Errorf("%v", got)
		}
		return nil
	})
}

// testVotes checks that votes are accepted and counted while tasks and a node fail.
func testVotes(t *testing.T, r *registry) {
	r.votes("node2", "node3", "a", "a=1 b=0")
	gone := r.tasks("node1", "voting_result")[0]
	r.mustDocker(gone.Node, "rm", "-f", gone.Name+"."+gone.ID)
	db := r.tasks("node1", "voting_db")[0]
	r.mustDocker(db.Node, "rm", "-f", db.Name+"."+db.ID)
	r.votes("node3", "node2", "b", "a=1 b=1") // the first vote is still in the volume
	r.resultByHostName("a=1 b=1")

	worker := ""
	for _, tk := range r.tasks("node1", "voting_vote") {
		if tk.Node != "node1" {
			worker = tk.Node
		}
	}
	if worker == "" {
		t.Fatal("no worker has a task of vote")
	}
	other := map[string]string{"node2": "node3", "node3": "node2"}[worker]
	if err := r.lab().Kill(t.Context(), worker); err != nil {
		t.Fatal(err)
	}
	// The failure is not detected yet. The log ends with a line about the missing node.
	if got := r.docker("node1", "service", "logs", "voting_vote"); got.code != 1 || strings.Count(got.err, " on node "+worker+": ") == 0 || !strings.Contains(got.err, "vote listens on") {
		t.Errorf("logs of a service with a task on a dead node: %v", got)
	}
	r.votes(other, "node1", "a", "a=2 b=1")
	r.eventually("both tasks of vote run on other nodes than "+worker, func() error {
		tasks := r.tasks("node1", "voting_vote")
		if len(tasks) != 2 || slices.ContainsFunc(tasks, func(tk task) bool { return tk.Node == worker }) {
			return fmt.Errorf("tasks %v", tasks)
		}
		return nil
	})
}
