package e2e

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/long"
)

// requests is a lab in which the service front, on node2, calls the service api with gRPC and with POSTs, on one connection each.
type requests struct {
	*cluster
	front task
	addr  string // of front
}

// TestRequests balances the requests of real gRPC software on an encrypted network. Each step builds on the one before.
func TestRequests(t *testing.T) {
	long.Only(t)
	requireMachine(t)
	r := startRequests(t)
	for _, step := range []struct {
		name string
		run  func(requests)
	}{
		{"spread", requests.spread}, {"updates", requests.updates}, {"zones", requests.zones}, {"drain", requests.drain},
		{"restarts", requests.restarts}, {"policy", requests.policy},
	} {
		if !t.Run(step.name, func(t *testing.T) { step.run(requests{r.sub(t), r.front, r.addr}) }) {
			t.Fatal(r.docker("node1", "service", "logs", "--raw", "--tail", "20", "front"))
		}
	}
}

func startRequests(t *testing.T) requests {
	c, program := prepare(t, labname.Of("e2ereq")), filepath.Join(t.TempDir(), "interop")
	c.must("env", "CGO_ENABLED=0", "go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", program, "../../programs/interop")
	c.up("--nodes", "2", "--managers", "1")
	c.loadSample()
	c.mustDocker("node1", "network", "create", "-d", "overlay", "--opt", "encrypted", "inner")
	common := []string{"--network", "inner", "--hostname", "{{.Task.ID}}", "--mount", "type=bind,readonly,dst=/bin/interop,src=" + program}
	c.create("api", append(common, "--replicas", "3", "-l", "mesh.protocol=8080/http,50051/grpc",
		"--update-parallelism", "2", "--update-monitor", "1ms", image, "interop", "serve")...)
	c.running("node1", "api", 3)
	c.create("front", append(common, "--constraint", "node.hostname==node2", image, "interop", "call", "api")...)
	front := c.one("front")
	return requests{c, front, c.addrOn(front, "inner")}
}

// clientReport is the report of test/programs/interop.
type clientReport struct {
	Connections, Calls, Failures int
	Responses                    []string
}

// gets waits until both clients get each of these responses, and no other.
func (r requests) gets(want ...string) (reports map[string]clientReport) {
	r.t.Helper()
	slices.Sort(want)
	r.eventually(fmt.Sprintf("%d different responses", len(want)), func() error {
		out := r.in(r.front, "sample", "get", "-timeout", patience.String(), "127.0.0.1:8080")
		if err := json.Unmarshal([]byte(out.out), &reports); err != nil {
			return fmt.Errorf("%w: %v", err, out)
		}
		for name, report := range reports {
			if got := slices.Compact(slices.Sorted(slices.Values(report.Responses))); !slices.Equal(got, want) {
				return fmt.Errorf("%s gets %q, want %q", name, got, want)
			}
		}
		return nil
	})
	return reports
}

// servedBy waits until exactly the tasks on these nodes respond. They must see the caller's address on the socket and in the header.
func (r requests) servedBy(nodes ...string) map[string]clientReport {
	r.t.Helper()
	var want []string
	for _, tk := range r.tasks("node1", "api") {
		if slices.Contains(nodes, tk.Node) {
			want = append(want, tk.ID+" "+r.addr+" "+r.addr)
		}
	}
	return r.gets(want...)
}

// lossless is like servedBy. It also checks that no call has ever failed, and how many connections each client has needed.
func (r requests) lossless(connections int, nodes ...string) {
	r.t.Helper()
	for name, got := range r.servedBy(nodes...) {
		r.t.Logf("%s: %d calls", name, got.Calls)
		if got.Failures > 0 || got.Connections > connections {
			r.t.Fatalf("%s: %d failures and %d connections, want none and %d", name, got.Failures, got.Connections, connections)
		}
	}
}

// change returns the command's warnings too. It does not wait for tasks.
func (r requests) change(args ...string) string {
	r.t.Helper()
	out := r.docker("node1", append([]string{"service", "update", "-d", "--no-resolve-image", "api"}, args...)...)
	if out.code != 0 {
		r.t.Fatal(out)
	}
	return out.out + out.err
}

func (r requests) scale(n int) {
	r.change("--replicas", strconv.Itoa(n))
	r.running("node1", "api", n)
}

func (r requests) spread() {
	r.taskOf("api", "node1")
	r.taskOf("api", "node2")
	r.lossless(1, "node1", "node2")
	if out := r.in(r.front, "interop", "cases", "api"); out.code != 0 {
		r.t.Errorf("the interoperability tests fail: %v", out)
	}
	r.scale(4)
	r.lossless(1, "node1", "node2")
	r.scale(3)
	r.lossless(1, "node1", "node2")
}

func (r requests) updates() {
	for i := range max(*updates, 2) {
		r.mesh("node1", "service", "update", "-q", "--no-resolve-image", "--force", "--update-order", []string{"stop-first", "start-first"}[i%2], "api")
	}
	r.lossless(1, "node1", "node2")
	r.eventually("the statistics name the caller", func() error {
		if out := r.meshctl("node1", "service", "stats", "api"); !strings.Contains(out.out, "front") {
			return fmt.Errorf("%v", out)
		}
		return nil
	})
}

func (r requests) zones() {
	if out := r.change("--label-add", "mesh.lb.locality=node.labels.zone"); !strings.Contains(out, `no node has the label "zone"`) {
		r.t.Errorf("got %q, want a warning", out)
	}
	r.mustDocker("node1", "node", "update", "--label-add", "zone=b", "node2")
	r.lossless(1, "node2")
	r.mustDocker("node1", "node", "update", "--label-add", "zone=b", "node1")
	r.lossless(1, "node1", "node2")
}

func (r requests) drain() {
	r.mustDocker("node1", "node", "update", "--availability", "drain", "node1")
	r.eventually("node2 has all tasks", func() error {
		if all := r.tasks("node1", "api"); len(all) != 3 || slices.ContainsFunc(all, func(tk task) bool { return tk.Node != "node2" }) {
			return fmt.Errorf("the tasks are %v", all)
		}
		return nil
	})
	r.lossless(1, "node2")
	r.mustDocker("node1", "node", "update", "--availability", "active", "node1")
}

// restarts allows one more connection for each new proxy.
func (r requests) restarts() {
	r.signal("node2", lab.Meshd, syscall.SIGTERM)
	r.must("meshctl", "lab", "start", "--name", r.name, "node2")
	r.scale(4) // calls reach the new task only when meshd works again
	r.lossless(1, "node1", "node2")

	r.proxyEnds("node2", r.replaceProxy("node2"))
	r.lossless(2, "node1", "node2")

	old := r.proxyProcess("node2")
	if old == 0 {
		r.t.Fatal("the status names no proxy")
	}
	r.on("node2", "kill", strconv.Itoa(old))
	r.proxyEnds("node2", old)
	r.lossless(3, "node1", "node2")
}

func (r requests) policy() {
	r.change("--label-add", "mesh.allow.from=none")
	r.gets("failed")
	r.change("--label-add", "mesh.allow.from=front:8080,front:50051")
	r.servedBy("node1", "node2")
}
