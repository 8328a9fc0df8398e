package e2e

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshd/meshd/test/support/labname"
)

var imageFaults = flag.Bool("e2e.image-faults", false, "kill nodes while they share images")

// buildSample builds a version of the sample on a node, with a layer of its own.
func (r *registry) buildSample(node, name, version string) {
	r.t.Helper()
	dir := r.t.TempDir()
	text := "FROM meshd/sample\nCOPY Dockerfile /\nLABEL meshd.sample.version=" + version
	if err := os.WriteFile(filepath.Join(dir, "Dockerfile"), []byte(text), 0o600); err != nil {
		r.t.Fatal(err)
	}
	r.mustDocker(node, "build", "-q", "-t", name, dir)
}

// testOnePull checks that one node pulls for all, and that a task starts on another node while the registry is down.
func testOnePull(t *testing.T, r *registry) {
	for _, node := range []string{"node1", "node2"} { // whichever pulls has the base layer
		r.must(r.known, node, "pull", r.publish("once:base", "base"))
	}
	image, before := r.publish("once:1", "once"), r.relay.layers.Load()
	r.must(r.known, "node1", "service", "create", "-d", "--with-registry-auth", "--name", "once", "--mode", "global", "--constraint", "node.hostname!=node3", image)
	r.versionRuns("once", "once", 2)
	if n := r.relay.layers.Load() - before; n != 1 {
		t.Errorf("the registry has sent %d layers, want 1", n)
	}
	r.stop()
	defer r.start()
	r.must(r.known, "node1", "service", "create", "-d", "--name", "late", "--constraint", "node.hostname==node3", image)
	r.versionRuns("late", "once", 1)
	r.mustDocker("node1", "service", "rm", "once", "late")
}

// testBuiltImage deploys, updates and rolls back an image that was built on the manager, until the registry has the tag.
func testBuiltImage(t *testing.T, r *registry) {
	image := r.addr + "/built"
	file := temporary(t, fmt.Sprintf(`{version: "3.8", services: {app: {image: %q,
		deploy: {mode: global, update_config: {parallelism: 0}, rollback_config: {parallelism: 0}}}}}`, image))
	deploy := func(note string) {
		t.Helper()
		if got := r.as(r.known, "node1", "stack", "deploy", "--with-registry-auth", "-c", file, "built"); got.code != 0 || !strings.Contains(got.err, note) {
			t.Fatalf("want success and the note %q: %v", note, got)
		}
	}
	r.buildSample("node1", image, "first")
	deploy("")
	r.versionRuns("built_app", "first", 3)
	r.buildSample("node1", image, "second")
	deploy("uses the local image")
	r.versionRuns("built_app", "second", 3)
	r.mustDocker("node1", "service", "rollback", "-d", "built_app")
	r.versionRuns("built_app", "first", 3)
	r.publish("built:latest", "published")
	deploy("uses the registry's image")
	r.versionRuns("built_app", "published", 3)
	r.mustDocker("node1", "stack", "rm", "built")
}

// TestImageFaults kills the node that has built an image while it pulls another one for all.
func TestImageFaults(t *testing.T) {
	requireMachine(t)
	if !*imageFaults {
		t.Skip("make test-long STEP=images runs this test, and so does -e2e.image-faults")
	}
	r := newRegistry(t, up(t, labname.Of("e2e-images"), "--nodes", "4", "--managers", "3"))
	keptOn := func(want string) {
		t.Helper()
		r.eventually("the image is kept on "+want, func() error {
			if got := r.docker("node2", "inspect", "--type", "service", "--format", "{{.LocalImage.KeptOn}}", "app"); got.out != want {
				return fmt.Errorf("%v", got)
			}
			return nil
		})
	}
	r.mustDocker("node1", "load", "-i", "../../../build/sample.tar")
	r.buildSample("node1", r.addr+"/app", "built")
	create := func(via, name, node, image string) {
		t.Helper()
		r.must(r.known, via, "service", "create", "-d", "--with-registry-auth", "--name", name, "--constraint", "node.hostname=="+node, image)
	}
	create("node1", "app", "node1", r.addr+"/app")
	keptOn("[node1 node2 node3]")
	if got := r.mustDocker("node4", "images", "-q", r.addr+"/app"); got != "" {
		t.Errorf("node4 has the image %s without a task", got)
	}

	slow := r.publish("slow:1", "slow")
	r.relay.set(trouble{layer: stall})
	create("node1", "first", "node1", slow)
	r.complains("first", "layers complete")
	create("node1", "second", "node4", slow)
	r.complains("second", "waiting for node1")
	r.cluster.must("meshctl", "lab", "kill", "--name", r.name, "node1")
	r.relay.resume()
	keptOn("[node2 node3 node4]")
	r.running("node2", "second", 1)
	create("node2", "again", "node4", r.addr+"/app")
	r.running("node2", "again", 1)
}
