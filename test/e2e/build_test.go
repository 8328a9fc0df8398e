package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

// testBuildAndPush builds on the manager from a base that needs a login, and then pushes from the engine of node2 as from a laptop.
func testBuildAndPush(t *testing.T, r *registry) {
	r.write("source/Dockerfile", "FROM "+r.publish("base:1", "base")+"\nARG VERSION\nCOPY $VERSION /\nLABEL meshd.sample.version=$VERSION")
	r.write("source/built", "a layer")
	image := r.addr + "/source"
	r.write("source/compose.yaml", fmt.Sprintf(`services: {app: {image: %q, build: {args: [VERSION]}, deploy: {placement: {constraints: [node.hostname==node3]}}}}`, image))
	meshctl := func(version string, args ...string) result {
		return r.runEnv("meshctl", []string{"DOCKER_HOST=unix://" + r.socket("node1"), "DOCKER_CONFIG=" + r.known, "VERSION=" + version}, append([]string{"meshctl"}, args...)...)
	}
	file := filepath.Join(r.dir, "source/compose.yaml")
	if got := meshctl("built", "stack", "deploy", "--build", "-d", "-c", file, "source"); got.code != 0 {
		t.Fatal(got)
	}
	r.versionRuns("source_app", "built", 1)
	r.refused(meshctl("missing", "stack", "deploy", "--build", "-c", file, "source"), "nothing was deployed")
	if got := meshctl("built", "stack", "diff", "--build", "-c", file, "source"); got.code != 0 {
		t.Errorf("want no change from the same source: %v", got)
	}
	if got := r.meshctl("node1", "images", "--format", "{{.Tag}}"); got.code != 0 || strings.Contains(got.out, "build-") {
		t.Errorf("want no temporary tags: %v", got)
	}

	r.mustDocker("node2", "load", "-i", "../../build/sample.tar")
	r.buildSample("node2", image, "pushed")
	if got := r.meshctl("node1", "image", "push", "--from", "unix://"+r.socket("node2"), image); got.code != 0 || !strings.Contains(got.out, "Sending 1 of 2 layers") {
		t.Fatalf("want only the new layer to be sent: %v", got)
	}
	r.must(r.known, "node1", "service", "update", "-d", "--with-registry-auth", "--image", image, "source_app")
	r.versionRuns("source_app", "pushed", 1)
	r.mustDocker("node1", "stack", "rm", "source")
}
