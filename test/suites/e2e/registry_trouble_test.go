package e2e

import (
	"flag"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/orchestrator/tasklife"
)

var slowRegistry = flag.Bool("e2e.slow-registry", false, "wait for the real timeouts of pulls, which takes some minutes")

// byTag creates a service without a digest on node2, which does not prefer offline images.
func (r *registry) byTag(service, image string) {
	r.t.Helper()
	r.must(r.known, "node1", "service", "create", "-d", "--with-registry-auth", "--no-resolve-image", "--name", service,
		"--constraint", "node.hostname==node2", "--restart-condition", "none", image)
}

// noteOf returns the error column of a service's current task.
func (r *registry) noteOf(service string) string {
	r.t.Helper()
	return r.mustDocker("node1", "service", "ps", "--no-trunc", "--filter", "desired-state=running", "--format", "{{.Error}}", service)
}

// testStackImages checks that a stack gets the new image from a slow registry, and keeps its tasks while the registry is down.
func testStackImages(t *testing.T, r *registry) {
	image := r.publish("app:latest", "old")
	r.must(r.known, "node1", "pull", image)
	file := temporary(t, fmt.Sprintf(`{version: "3.8", services: {app: {image: %q, deploy: {placement: {constraints: [node.hostname==node1]}}}}}`, image))
	deploy := func(warning string) string {
		t.Helper()
		if got := r.as(r.known, "node1", "stack", "deploy", "--with-registry-auth", "-c", file, "shop"); got.code != 0 || !strings.Contains(got.err, warning) {
			t.Fatalf("want success and the warning %q: %v", warning, got)
		}
		return r.mustDocker("node1", "service", "inspect", "--format", "{{json .Spec.TaskTemplate}}", "shop_app")
	}
	r.publish("app:latest", "new")
	r.relay.set(trouble{request: 600 * time.Millisecond})
	before := deploy("")
	r.versionRuns("shop_app", "new", 1)
	tasks := r.tasks("node1", "shop_app")

	r.relay.set(trouble{status: http.StatusServiceUnavailable})
	failing := deploy("shop_app keeps its image sha256:")
	r.stop()
	down := deploy("connection refused")
	r.start()
	r.relay.resume()
	if back := deploy(""); failing != before || down != before || back != before || !slices.Equal(tasks, r.tasks("node1", "shop_app")) {
		t.Errorf("an unchanged stack has other tasks; its templates were\n%s\n%s\n%s\n%s", before, failing, down, back)
	}
	r.mustDocker("node1", "stack", "rm", "shop")
}

// testSlowCache checks that a node with an old image waits for the new one, and shows its progress.
func testSlowCache(t *testing.T, r *registry) {
	r.must(r.known, "node2", "pull", r.publish("cached:latest", "old"))
	r.relay.set(trouble{manifest: 12500 * time.Millisecond, layer: stall})
	r.byTag("cached", r.publish("cached:latest", "new"))
	r.complains("cached", "Preparing", tasklife.Pulling+": waiting for the registry")
	r.complains("cached", "Preparing", "layers complete")
	r.relay.resume()
	r.versionRuns("cached", "new", 1)
	if note := r.noteOf("cached"); note != "" {
		t.Errorf("the task runs the new image, but says %s", note)
	}
	r.remove("cached")
}

// testLocalImage checks the warnings after a failed pull, and that the failure affects no later task.
func testLocalImage(t *testing.T, r *registry) {
	image := r.publish("local:latest", "old")
	r.must(r.known, "node2", "pull", image)
	r.publish("local:latest", "new")
	r.relay.set(trouble{status: http.StatusServiceUnavailable})
	got := r.as(r.known, "node1", "service", "create", "-d", "--with-registry-auth", "--name", "local", "--constraint", "node.hostname==node2", image)
	if got.code != 0 || !strings.Contains(got.err, "use their local image") {
		t.Errorf("want a warning: %v", got)
	}
	r.versionRuns("local", "old", 1)
	r.complains("local", "Running", tasklife.LocalImage, "503")
	r.relay.resume()
	r.mustDocker("node1", "service", "update", "-d", "--force", "local")
	r.versionRuns("local", "new", 1)
	r.remove("local")
}

// testStalledLayer checks that a download that stalls is repeated, and that the old image does not take its place.
func testStalledLayer(t *testing.T, r *registry) {
	if !*slowRegistry {
		t.Skip("make test-long STEP=images runs this test, and so does -e2e.slow-registry")
	}
	r.must(r.known, "node2", "pull", r.publish("stalled:latest", "old"))
	r.relay.set(trouble{layer: stall})
	r.byTag("stalled", r.publish("stalled:latest", "new"))
	r.complains("stalled", "layers complete")
	r.relay.set(trouble{}) // the first download still hangs
	r.versionRuns("stalled", "new", 1)
	r.remove("stalled")
}

// testPacketsVanish checks that only the first task waits for an unreachable registry, and that the node notices its return.
func testPacketsVanish(t *testing.T, r *registry) {
	if !*slowRegistry {
		t.Skip("make test-long STEP=images runs this test, and so does -e2e.slow-registry")
	}
	image := r.publish("offline:latest", "old")
	r.must(r.known, "node2", "pull", image)
	r.publish("offline:latest", "new")
	nft := func(rules string) { r.cluster.must("ip", "netns", "exec", r.name+"-client", "nft", rules) }
	nft("table inet vanish { chain in { type filter hook input priority 0; tcp dport 5000 drop; }; }")
	r.byTag("first", image)
	r.versionRuns("first", "old", 1)
	r.byTag("second", image)
	r.eventually("the second task uses the local image", func() error {
		note := r.noteOf("second")
		if strings.Contains(note, tasklife.Pulling) {
			t.Fatalf("the second task waits, too: %s", note)
		}
		if !strings.Contains(note, tasklife.LocalImage) {
			return fmt.Errorf("it says %q", note)
		}
		return nil
	})
	nft("delete table inet vanish")
	r.eventually("tasks pull again", func() error {
		r.mustDocker("node1", "service", "update", "-q", "--update-monitor", "100ms", "--force", "second")
		if note := r.noteOf("second"); note != "" {
			return fmt.Errorf("the task says %s", note)
		}
		return nil
	})
	r.versionRuns("second", "new", 1)
	r.mustDocker("node1", "service", "rm", "first", "second")
}
