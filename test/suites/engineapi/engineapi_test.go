package engineapi

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/labtest"
	"github.com/meshd/meshd/test/support/long"
	"github.com/meshd/meshd/test/support/need"
)

var (
	seedFlag     = flag.Int("socket.seed", 0, "the first request")
	requestsFlag = flag.Int("socket.requests", long.Size(500, 5000), "the number of requests for each engine")
	enginesFlag  = flag.String("socket.engines", "engine,old-engine", "the engines, as directories below build")
	binFlag      = flag.String("socket.bin", need.Path("bin"), "absolute path of the directory with meshd")
)

func TestMain(m *testing.M) { os.Exit(labtest.Run(m)) }

func TestLikeEngine(t *testing.T) {
	need.Lab(t)
	need.Full(t)
	for engine := range strings.SplitSeq(*enginesFlag, ",") {
		t.Run(engine, func(t *testing.T) {
			t.Setenv("PATH", filepath.Dir(need.Tool(t, engine+"/dockerd"))+":"+os.Getenv("PATH"))
			l, nodes, overlay := startLab(t)
			first, second, worker := nodes[0], nodes[1], nodes[2]
			inStates := func(name string, sockets map[string][2]string) {
				t.Run(name, func(t *testing.T) {
					for state, s := range sockets {
						t.Run(state, func(t *testing.T) {
							t.Parallel()
							compareAll(newScene(t, s[0], s[1], overlay), state)
						})
					}
				})
			}
			inStates("whole", map[string][2]string{onManager: {first.Engine, first.Socket}, onWorker: {worker.Engine, worker.Socket}})
			call(t, first.Socket, "GET /networks/"+overlay, "", nil) // no request was for it

			checkDamagedLoad(t, first.Socket)

			call(t, worker.Socket, "POST /swarm/leave?force=1", "", nil)
			labtest.Must(t, l.Signal(t.Context(), second.Name, "meshd", syscall.SIGTERM))
			labtest.Must(t, l.WaitEnded(t.Context(), second.Name, "meshd"))
			inStates("broken", map[string][2]string{
				noQuorum: {first.Engine, first.Socket}, outside: {worker.Engine, worker.Socket},
				stopped: {second.Engine, serveDockerSocket(t, second.Engine)},
			})
		})
	}
}

// startLab returns two managers and a worker, and the ID of an overlay network.
func startLab(t *testing.T) (l *labtest.Lab, nodes []lab.NodeInfo, overlay string) {
	l = labtest.Start(t, lab.Options{Name: labname.Of("socket"), Nodes: 3, Managers: 2, EngineBridge: true, Meshd: *binFlag + "/meshd"}, nil)
	nodes = l.Nodes(t)
	var created struct{ ID string }
	call(t, nodes[0].Socket, "POST /networks/create", `{"Name":"front","Driver":"overlay"}`, &created)
	call(t, nodes[0].Socket, "POST /services/create", `{"Name":"front","Mode":{"Replicated":{"Replicas":0}},
		"TaskTemplate":{"ContainerSpec":{"Image":"none"},"Networks":[{"Target":"front"}]}}`, nil) // a prune spares its network
	for _, n := range nodes {
		importTools(t, n.Engine)
		awaitTrial(t, n.Engine)
	}
	return l, nodes, created.ID
}

// awaitTrial waits until a new node has tested its network, since the container of that test would change the engine's responses.
func awaitTrial(t *testing.T, engine string) {
	labtest.Must(t, eventually.Within(2*time.Minute).Try(func() error {
		var containers []any
		events := send(t.Context(), engine, request{method: "GET", path: "/events", query: fmt.Sprint("since=1&until=", time.Now().Unix())})
		call(t, engine, "GET /containers/json?all=1", "", &containers)
		tried := strings.Contains(events.body, `"Type":"container","Action":"destroy"`)
		if !tried && *binFlag == need.Path("bin") || len(containers) > 0 { // earlier releases make no such test
			return errors.New("the node has not tested its network yet")
		}
		return nil
	}))
}

// checkDamagedLoad uses Docker's own client, which gives up on the response if its upload fails first.
func checkDamagedLoad(t *testing.T, socket string) {
	file := filepath.Join(t.TempDir(), "damaged.tar")
	labtest.Must(t, os.WriteFile(file, []byte(noise+noise), 0o600))
	for range 10 {
		out, _ := exec.CommandContext(t.Context(), "docker", "--host", "unix://"+socket, "load", "--input", file).CombinedOutput()
		if !strings.Contains(string(out), "invalid tar header") {
			t.Fatalf("docker load says %q, want the engine's reason", out)
		}
	}
}

// serveDockerSocket starts the process that serves Docker's socket while no daemon runs, as systemd does, and returns the socket.
func serveDockerSocket(t *testing.T, engine string) string {
	dir := t.TempDir()
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: dir + "/docker.sock"})
	labtest.Must(t, err)
	t.Cleanup(func() { l.Close() })
	file, err := l.File()
	labtest.Must(t, err)
	defer file.Close()
	cmd := exec.CommandContext(t.Context(), "sh", "-c", `LISTEN_PID=$$ LISTEN_FDS=1 exec "$@"`, "sh",
		*binFlag+"/meshd", "docker-socket", "--engine", engine, "--run-dir", dir)
	cmd.ExtraFiles = []*os.File{file}
	labtest.Must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of the context kills it
	return l.Addr().String()
}

// compareAll sends the share of the requests that is for a state.
func compareAll(s *scene, state string) {
	var version struct{ APIVersion string }
	call(s.t, s.engine, "GET /version", "", &version)
	c := circumstances{state: state}
	_, err := fmt.Sscanf(version.APIVersion, "1.%d", &c.newest)
	labtest.Must(s.t, err)
	states := []string{onManager, onWorker, noQuorum, stopped, outside}
	found := map[string][]string{}
	var seed int
	defer func() {
		for _, kind := range slices.Sorted(maps.Keys(found)) {
			s.t.Errorf("%d differences, such as %s", len(found[kind]), found[kind][0])
		}
		if seed < *seedFlag+*requestsFlag {
			s.t.Logf("ended at seed %d: %v", seed, generate(seed, c.newest))
		}
	}()
	for seed = *seedFlag; seed < *seedFlag+*requestsFlag; seed++ {
		if states[seed%len(states)] != state {
			continue
		}
		r, began := generate(seed, c.newest), time.Now()
		if kind, text := s.compare(c, r); kind != "" {
			found[kind] = append(found[kind], fmt.Sprintf("seed %d: %s", seed, text))
		}
		if took := time.Since(began); took > 5*time.Second {
			s.t.Logf("seed %d took %v: %v", seed, took.Round(time.Second), r)
		}
	}
}
