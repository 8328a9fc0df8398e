package compose

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/labtest"
	"github.com/meshd/meshd/test/support/need"
)

var (
	binFlag      = flag.String("compose.bin", need.Path("bin"), "absolute path of the directory with meshd and meshctl")
	patienceFlag = flag.Duration("compose.patience", time.Minute, "limit of each wait; a command may take three times as long")
)

func TestMain(m *testing.M) { os.Exit(labtest.Run(m)) }

func patiently() eventually.Poll { return eventually.Within(*patienceFlag).Every(time.Second) }

func meshctl() string { return filepath.Join(*binFlag, "meshctl") }

// site is a lab in which each machine has its own disk.
type site struct {
	*labtest.Lab
	t     testing.TB
	nodes []node
	srv   string // the path at which each machine sees its disk
	// moved has the directories of the projects that are not named after them.
	moved sync.Map
}

type node struct {
	lab.NodeInfo
	engine *client.Client
}

// bootScript also gives each node a registry at localhost:5000. All have the same files.
const bootScript = `#!/bin/sh -e
disk=%q/$(uname -n)
mkdir -p "$disk"
mount --bind "$disk" %q
%q serve %[1]q/registry.yaml >/dev/null 2>&1 &
exec %[4]q/meshd "$@"
`

// newSite starts nodes, and makes the first one a cluster.
func newSite(t testing.TB, nodes int) *site {
	need.Lab(t)
	need.Full(t)
	dir := t.TempDir()
	s := &site{t: t, srv: filepath.Join(dir, lab.Client)}
	labtest.Must(t, os.Mkdir(s.srv, 0o755))
	// meshd is the first program of a node, so its engine finds the disk after each boot.
	boot := fmt.Sprintf(bootScript, dir, s.srv, need.Path("build/registry/usr/bin/docker-registry"), *binFlag)
	registry := fmt.Sprintf("{version: 0.1, storage: {filesystem: {rootdirectory: %q}}, http: {addr: '127.0.0.1:5000'}}", dir+"/registry")
	labtest.Must(t, os.WriteFile(dir+"/registry.yaml", []byte(registry), 0o644))
	labtest.Must(t, os.WriteFile(dir+"/boot", []byte(boot), 0o755))
	s.Lab = labtest.Start(t, lab.Options{Name: labname.Of("compose"), Nodes: nodes, Bare: true, EngineBridge: true, Meshd: dir + "/boot"}, nil)
	for _, info := range s.Nodes(t) {
		s.nodes = append(s.nodes, node{info, s.EngineAPI(t, info.Name)})
	}
	s.on(s.nodes[0], meshctl(), "swarm", "init", "--advertise-addr", s.nodes[0].Address)
	return s
}

// join adds workers to the cluster.
func (s *site) join(nodes []node) {
	token := s.on(s.nodes[0], meshctl(), "swarm", "join-token", "-q", "worker")
	for _, n := range nodes {
		s.on(n, meshctl(), "swarm", "join", "--advertise-addr", n.Address, "--token", token, s.nodes[0].Address)
	}
}

// load gives images, such as store:1, to all nodes, unless they have them.
func (s *site) load(images ...string) {
	for _, image := range images {
		if _, err := s.nodes[0].engine.ImageInspect(s.t.Context(), "localhost/"+image); err == nil {
			continue
		}
		if err := s.Load(s.t.Context(), need.Path("build/projects/"+strings.ReplaceAll(image, ":", "-")+".tar")); err != nil {
			s.t.Fatalf("%v; run make tools compose-images", err)
		}
	}
}

// publish puts both versions of the image store into the registry. It uses the last node, and leaves no tag there.
func (s *site) publish() {
	const script = `for v in 1 2; do to=localhost:5000/store:$v; docker tag localhost/store:$v $to; docker push $to; docker rmi $to; done`
	n := s.nodes[len(s.nodes)-1]
	s.run(n.Name, "", n.Engine, "sh", "-ec", script).must(s.t)
}

// release lets the tag of a project stand for a version of the image store in the registry.
func (s *site) release(project string, version int) result {
	const tags = "../registry/docker/registry/v2/repositories/store/_manifests/tags/"
	return s.run(lab.Client, "", "", "cp", "-rT", fmt.Sprint(tags, version), tags+project)
}

// path returns where the test finds a file of a machine's disk.
func (s *site) path(machine, file string) string { return filepath.Join(s.srv, "..", machine, file) }

// save writes a file to a machine's disk. An existing file keeps its inode, so bind mounts see the change.
func (s *site) save(machine, file, text string) {
	path := s.path(machine, file)
	os.MkdirAll(filepath.Dir(path), 0o755)
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		s.t.Error(err)
	}
}

// result is the outcome of a command. Its status is -1 if it did not exit by itself.
type result struct {
	status         int
	stdout, stderr string
}

func (r result) String() string {
	return strings.TrimSpace(fmt.Sprintf("status %d\n%s\n%s", r.status, r.stdout, r.stderr))
}

func (r result) must(t testing.TB) string {
	t.Helper()
	if r.status != 0 {
		t.Fatalf("want success, got %v", r)
	}
	return r.stdout
}

// run runs a command in a directory of a machine's disk, with a socket as its DOCKER_HOST.
func (s *site) run(machine, dir, socket string, argv ...string) result {
	ctx, cancel := context.WithTimeout(s.t.Context(), *patienceFlag*3)
	defer cancel()
	cmd := exec.CommandContext(ctx, "env", append([]string{"-C", filepath.Join(s.srv, dir), "DOCKER_HOST=unix://" + socket}, argv...)...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + s.srv + "/home", "SRV=" + s.srv, "GOGC=400"}
	cmd.WaitDelay = 10 * time.Second
	stdout, stderr, err := s.Output(machine, cmd)
	if cmd.ProcessState.ExitCode() < 0 {
		stderr += fmt.Sprintln(err, ctx.Err())
	}
	return result{cmd.ProcessState.ExitCode(), strings.TrimSpace(stdout), stderr}
}

// on runs a command that must succeed on a node, and returns its output.
func (s *site) on(n node, argv ...string) string {
	s.t.Helper()
	return s.run(n.Name, "", n.Socket, argv...).must(s.t)
}

// noResponse stands for the response of a server that cannot be reached or is not ready.
const noResponse = "no response"

// get calls a port of a node from the lab's client machine.
func (s *site) get(n node, port int, path string) string {
	dial := labtest.NetnsOf(s.Name(), lab.Client).DialContext
	c := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}, Timeout: 5 * time.Second}
	resp, err := c.Get("http://" + net.JoinHostPort(n.Address, fmt.Sprint(port)) + path)
	if err != nil {
		return noResponse
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		return noResponse
	}
	return strings.TrimSpace(string(body))
}
