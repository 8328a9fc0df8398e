package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshd/meshd/cmd/meshctl/lab"
)

// engineHasCDI reports whether the engine has the Container Device Interface on by default.
func engineHasCDI() bool {
	version, _ := exec.Command(lab.Engine, "--version").Output()
	return string(version) >= "Docker version 28.3"
}

// cdiFlags returns the flags that give an engine a made-up GPU.
func (c *cluster) cdiFlags() string {
	if !engineHasCDI() {
		return ""
	}
	dir := c.t.TempDir()
	os.WriteFile(filepath.Join(dir, "gpu.json"), []byte(`{"cdiVersion": "0.5.0", "kind": "example.com/gpu",
		"devices": [{"name": "0", "containerEdits": {"deviceNodes": [{"path": "/dev/gpu0", "hostPath": "/dev/null"}]}}]}`), 0o644)
	return " --cdi-spec-dir " + dir
}

// testComposeKeys checks that the files and the GPU of a project arrive in its task.
func testComposeKeys(t *testing.T, c *cluster) {
	dir := t.TempDir()
	write := func(name, data string) {
		os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755)
		os.WriteFile(filepath.Join(dir, name), []byte(data), 0o700)
	}
	gpu := "devices: [/dev/null:/dev/gpu0]"
	if engineHasCDI() {
		gpu = "gpus: [{driver: cdi, device_ids: [example.com/gpu=0]}]"
	}
	write("compose.yaml", "services: {app: {image: "+image+", command: sleep, user: '70', volumes: [./conf:/conf:ro, ./data:/new], "+gpu+"}}")
	for _, name := range []string{"empty", "a", "b", "c", "d", "e"} { // they share a config
		write("conf/"+name, "")
	}
	write("conf/sub/binary", "\x00\xff$x")
	up := func() task {
		if r := c.meshctl("node1", "compose", "-p", "keys", "--project-directory", dir, "up", "-d"); r.code != 0 {
			t.Fatal(r)
		}
		return c.one("keys_app")
	}
	first := up()
	const want = "0700 70:0 memory \n0700 70:0 memory \x00\xff$x\n0666"
	if r := c.in(first, "sample", "show", "/conf/empty", "/conf/sub/binary", "/dev/gpu0"); !strings.HasPrefix(r.out, want) {
		t.Errorf("got %v, want %q", r, want)
	}
	dataDir := c.mustDocker("node2", "volume", "ls", "--filter", "label=mesh.directory", "--format", "{{.Mountpoint}}")
	if r := c.on("node2", "stat", "-c", "%u", dataDir); r.out != "70" {
		t.Errorf("the owner of ./data: got %v, want 70", r)
	}
	if up().ID != first.ID {
		t.Error("a deploy without changes has replaced the task")
	}
	c.mustDocker("node1", "stack", "rm", "keys")
}
