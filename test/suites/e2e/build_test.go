package e2e

import (
	"fmt"
	"os"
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

	r.mustDocker("node2", "load", "-i", "../../../build/sample.tar")
	r.buildSample("node2", image, "pushed")
	if got := r.meshctl("node1", "image", "push", "--from", "unix://"+r.socket("node2"), image); got.code != 0 || !strings.Contains(got.out, "Sending 1 of 2 layers") {
		t.Fatalf("want only the new layer to be sent: %v", got)
	}
	r.must(r.known, "node1", "service", "update", "-d", "--with-registry-auth", "--image", image, "source_app")
	r.versionRuns("source_app", "pushed", 1)
	r.mustDocker("node1", "stack", "rm", "source")
}

// testBuildSettings checks what Docker's client adds to a build. It needs the engine's bridge.
func testBuildSettings(t *testing.T, c *cluster) {
	dir := t.TempDir()
	os.WriteFile(filepath.Join(dir, "config.json"), []byte(`{"proxies": {"default": {"httpProxy": "http://proxy.test", "noProxy": "config.test"}}}`), 0o600)
	build := func(text string, want ...string) {
		t.Helper()
		file := filepath.Join(dir, "compose.yaml")
		os.WriteFile(file, []byte(text), 0o600)
		got := c.runEnv("meshctl", []string{"DOCKER_HOST=unix://" + c.socket("node1"), "DOCKER_CONFIG=" + dir}, "meshctl", "stack", "deploy", "--dry-run", "--build", "-c", file, "built")
		for _, part := range want {
			if got.code != 2 || !strings.Contains(got.err, part) { // a dry run with changes
				t.Fatalf("want %q: %v", part, got)
			}
		}
	}
	build(`
services:
  app:
    build:
      extra_hosts: ["host.test:host-gateway"]
      args: {NO_PROXY: own.test}
      dockerfile_inline: |
        FROM meshd/sample
        RUN ["sample", "show", "/etc/hosts", "/proc/self/environ"]
`, ".0.1\thost.test", "http_proxy=http://proxy.test", "no_proxy=own.test")

	if strings.HasPrefix(c.mustDocker("node1", "node", "inspect", "--format", "{{.Description.Engine.EngineVersion}}", "self"), "20.") {
		return // it has no additional contexts
	}
	build(`
services:
  base: {image: "localhost/base", build: {dockerfile_inline: "FROM meshd/sample\nENV BASE inherited"}}
  app:
    depends_on: [base]
    build:
      pull: true
      additional_contexts: {other: "service:base"}
      dockerfile_inline: |
        FROM localhost/base
        COPY --from=other /bin /other
        RUN ["/other/sample", "show", "/proc/self/environ"]
`, "BASE=inherited")
}
