package dashboard

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/labtest"
	"github.com/meshd/meshd/test/support/need"
)

var labName = labname.Of("dashboard")

const (
	password = "correct horse battery"
)

func TestMain(m *testing.M) { os.Exit(labtest.Run(m)) }

// scene is a cluster with services, some of which do not start.
type scene struct {
	t   *testing.T
	lab *labtest.Lab
	api *client.Client
	bin string
	// backups is an empty folder that outlives the lab.
	backups string
}

func newScene(t *testing.T) *scene {
	t.Helper()
	s := startScene(t, 1)
	for _, node := range []string{"node1", "node2", "node3"} {
		s.occupy(node, "0.0.0.0:9000")
		s.occupy(node, "127.0.0.1:5000")
	}
	for _, stack := range []string{"shop", "office", "blog"} {
		s.deploy(stack)
	}
	return s
}

// startScene returns a cluster of three nodes without services.
func startScene(t *testing.T, managers int) *scene {
	t.Helper()
	s := &scene{t: t, bin: need.Path("bin"), backups: t.TempDir()}
	o := lab.Options{Name: labName, Nodes: 3, Managers: managers, Meshd: filepath.Join(s.bin, "meshd"), Progress: os.Stderr}
	s.lab = labtest.Start(t, o, nil)
	s.api = s.lab.MeshdAPI(t, "node1")
	s.lab.LoadBuilt(t, "sample.tar")
	return s
}

func (s *scene) deploy(stack string) {
	s.t.Helper()
	s.meshctl("stack", "deploy", "--detach", "--resolve-image", "never", "--compose-file", "testdata/"+stack+".yaml", stack)
}

// occupy listens at an address of a node. The server is a registry without images.
func (s *scene) occupy(node, addr string) {
	s.t.Helper()
	l := labtest.NetnsOf(labName, node).Listen(s.t, addr)
	srv := &http.Server{Handler: http.HandlerFunc(emptyRegistry)}
	go srv.Serve(l)
	s.t.Cleanup(func() { srv.Close() })
}

func emptyRegistry(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Docker-Distribution-Api-Version", "registry/2.0")
	if r.URL.Path != "/v2/" {
		w.WriteHeader(http.StatusNotFound)
		_, _ = w.Write([]byte(`{"errors":[{"code":"MANIFEST_UNKNOWN","message":"manifest unknown"}]}`))
	}
}

// browse sends requests for the shop's host name to a worker until the end of a test. Like a browser, it reuses its connection.
func browse(t *testing.T) {
	visitor := &http.Client{Timeout: patience, Transport: &http.Transport{
		DialContext: func(context.Context, string, string) (net.Conn, error) {
			return labtest.NetnsOf(labName, "node2").DialContext(context.Background(), "tcp", "127.0.0.1:80")
		},
	}}
	var sender sync.WaitGroup
	t.Cleanup(sender.Wait)
	sender.Go(func() {
		defer visitor.CloseIdleConnections()
		for tick.Sleep(t.Context(), 100*time.Millisecond) {
			if res, err := visitor.Get("http://shop.example.com/"); err == nil {
				io.Copy(io.Discard, res.Body)
				res.Body.Close()
			}
		}
	})
}

// command returns a meshctl command for node1.
func (s *scene) command(args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(s.bin, "meshctl"), args...)
	cmd.Env = append(os.Environ(), "DOCKER_HOST=unix:///run/meshd/"+labName+"/node1/meshd.sock", "SHOP_PASSWORD=hidden value of the secret")
	return cmd
}

func (s *scene) meshctl(args ...string) {
	s.t.Helper()
	if out, err := s.command(args...).CombinedOutput(); err != nil {
		s.t.Fatalf("meshctl %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

// waitForRollout waits until the last update has replaced all tasks of a service. The page shows the new image before that, and counts old
// tasks too.
func (s *scene) waitForRollout(t *testing.T, name string) {
	t.Helper()
	waitFor(t, "the tasks of "+name+" are up to date", func() bool {
		service, err := s.api.ServiceInspect(t.Context(), name, client.ServiceInspectOptions{})
		if err != nil {
			t.Fatal(err)
		}
		tasks, err := s.api.TaskList(t.Context(), client.TaskListOptions{Filters: client.Filters{}.Add("service", name).Add("desired-state", "running")})
		if err != nil {
			t.Fatal(err)
		}
		want := service.Service.Spec
		return uint64(len(tasks.Items)) == *want.Mode.Replicated.Replicas && !slices.ContainsFunc(tasks.Items, func(task swarm.Task) bool {
			return task.Status.State != swarm.TaskStateRunning || task.Spec.ForceUpdate != want.TaskTemplate.ForceUpdate ||
				task.Spec.ContainerSpec.Image != want.TaskTemplate.ContainerSpec.Image
		})
	})
}

// dashboard runs `meshctl dashboard` until the end of the test, and returns the URL that it prints.
func (s *scene) dashboard(args ...string) string {
	s.t.Helper()
	cmd := s.command(slices.Concat([]string{"dashboard"}, args)...)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		s.t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		if err := cmd.Wait(); err != nil {
			s.t.Error("meshctl dashboard:", err)
		}
	})
	url, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		s.t.Fatal("meshctl dashboard prints no URL:", err)
	}
	return strings.TrimSpace(url)
}

// team starts a dashboard with the users ann, an admin, vic, a viewer, and dan, a deployer.
func (s *scene) team() string {
	s.t.Helper()
	dir := s.t.TempDir()
	file := filepath.Join(dir, "password")
	if err := os.WriteFile(file, []byte(password), 0o600); err != nil {
		s.t.Fatal(err)
	}
	s.meshctl("dashboard", "--dir", dir, "user", "add", "--role", "admin", "--password-file", file, "ann")
	s.meshctl("dashboard", "--dir", dir, "user", "add", "--password-file", file, "vic")
	s.meshctl("dashboard", "--dir", dir, "user", "add", "--role", "deployer", "--stack", "office", "--password-file", file, "dan")
	return s.dashboard("--dir", dir, "--listen", "127.0.0.1:0")
}
