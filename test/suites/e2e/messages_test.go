package e2e

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/meshd/features/alerts"
	"github.com/meshd/meshd/meshd/features/alerts/send"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/long"
)

// inbox is a server on the lab's machine outside of the cluster. It keeps the messages to /ops, and discards those to /other.
type inbox struct {
	addr string
	// broken makes /other fail.
	broken atomic.Bool

	mu    sync.Mutex
	items []send.Item
}

// subscribe adds the channel "ops" with some flags, and returns its receiver.
func (c *cluster) subscribe(flags string) *inbox {
	c.t.Helper()
	in, mux := &inbox{}, http.NewServeMux()
	mux.HandleFunc("POST /ops", func(_ http.ResponseWriter, r *http.Request) {
		var m send.Message
		if err := json.NewDecoder(r.Body).Decode(&m); err != nil || len(m.Items) == 0 {
			c.t.Errorf("got the message %+v and the error %v, want items", m, err)
		}
		in.mu.Lock()
		defer in.mu.Unlock()
		in.items = append(in.items, m.Items...)
	})
	mux.HandleFunc("POST /other", func(w http.ResponseWriter, _ *http.Request) {
		if in.broken.Load() {
			w.WriteHeader(http.StatusBadGateway)
		}
	})
	server := &httptest.Server{Config: &http.Server{Handler: mux, ReadHeaderTimeout: patience}}
	addr := net.JoinHostPort(c.addressesOf(lab.Client)[0], "0")
	server.Listener = c.outsideNetns().Listen(c.t, addr)
	server.Start()
	c.t.Cleanup(server.Close)
	in.addr = server.Listener.Addr().String()
	c.typed("meshctl notify add ops " + server.URL + "/ops " + flags)
	return in
}

// take returns the items that have arrived since the last call.
func (in *inbox) take() (items []send.Item) {
	in.mu.Lock()
	defer in.mu.Unlock()
	items, in.items = in.items, nil
	return items
}

// typed runs lines of a shell against node1. They have to succeed.
func (c *cluster) typed(lines ...string) {
	c.t.Helper()
	for _, line := range lines {
		if r := c.runEnv("sh", []string{"DOCKER_HOST=unix://" + c.socket("node1")}, "sh", "-ec", `PATH="$0:$PATH"; `+line, c.bin); r.code != 0 {
			c.t.Fatalf("%s: %v", line, r)
		}
	}
}

// fetch decodes a response of node1's API.
func (c *cluster) fetch(path string, out any) {
	c.t.Helper()
	api := c.lab().MeshdHTTP("node1")
	defer api.CloseIdleConnections()
	api.Timeout = patience
	resp, err := api.Get("http://meshd" + path)
	if err != nil {
		c.t.Fatal(err)
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(resp.Body).Decode(out); err != nil {
		c.t.Fatalf("%s: %s: %v", path, resp.Status, err)
	}
}

// openProblems returns the list without its notes.
func (c *cluster) openProblems() (list report.Problems) {
	c.t.Helper()
	c.fetch(report.ListProblems.Path, &list)
	return slices.DeleteFunc(list, func(p report.OpenProblem) bool { return p.Severity == string(store.SeverityNote) })
}

// visit sends ten requests a second through a node's proxy, until the test ends. It returns the number of successful ones.
func (c *cluster) visit(node, host string) *atomic.Int64 {
	var served atomic.Int64
	url := "http://" + c.address(node) + "/order"
	browser := &http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DialContext: c.outsideNetns().DialContext}}
	var visitor sync.WaitGroup
	c.t.Cleanup(visitor.Wait)
	visitor.Go(func() {
		defer browser.CloseIdleConnections()
		for ctx := c.t.Context(); ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
			req, _ := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
			req.Host = host
			if resp, err := browser.Do(req); err == nil {
				if resp.Body.Close(); resp.StatusCode == http.StatusOK {
					served.Add(1)
				}
			}
		}
	})
	return &served
}

// testMessages is a quick case of TestTroubles.
func testMessages(_ *testing.T, c *cluster) {
	d := newDrill(c, c.subscribe("--wait 100ms --interval 100ms"))
	d.play(incident{
		reason: "crash_loop", says: "app crashes again and again.*code 3",
		cause: typing(createApp + "--restart-delay 100ms " + image + " sample exit 3"), cure: typing("docker service rm app"),
	})
	c.typed("meshctl notify rm ops")
}

var routineTime = flag.Duration("e2e.routine", 0, "how long TestRoutine works; zero skips it")

const routineStack = `services:
  db:
    image: meshd/sample:latest
    volumes: [data:/data]
    deploy:
      labels: {mesh.http.host: admin.example.com, mesh.http.tls: "off", mesh.backup: "@daily"}
  migrate:
    image: meshd/sample:latest
    command: [sleep, "1"]
    environment: [ROUND]
    depends_on: [db]
  web:
    image: meshd/sample:latest
    environment: [ROUND]
    depends_on:
      migrate: {condition: service_completed_successfully}
    pre_start: [{command: ["true"]}]
    deploy:
      replicas: 3
      update_config: {order: start-first}
      labels: {mesh.http.host: shop.example.com, mesh.http.tls: "off"}
  agent:
    image: meshd/sample:latest
    deploy: {mode: global}
  import:
    image: meshd/sample:latest
    command: ["true"]
    deploy: {mode: replicated-job}
  report:
    image: meshd/sample:latest
    command: [sleep, "2"]
    deploy:
      mode: replicated-job
      labels: {mesh.schedule: "@every 60s"}
volumes:
  data:
`

// TestRoutine checks that what an operator asks for causes no message on a channel with the default delays.
func TestRoutine(t *testing.T) {
	if long.Only(t); *routineTime == 0 {
		t.Skip("make test-long STEP=problems runs this test")
	}
	requireMachine(t)
	backups, stack := t.TempDir(), temporary(t, routineStack)
	c := up(t, labname.Of("e2eroutine"), "--nodes", "4", "--managers", "3")
	c.loadSample()
	in := c.subscribe("")
	c.typed("meshctl volume target set "+backups, "meshctl volume target password")
	visitors := []*atomic.Int64{c.visit("node1", "shop.example.com"), c.visit("node4", "shop.example.com"), c.visit("node2", "admin.example.com")}
	do := func(lines ...string) {
		for _, line := range lines {
			c.typed(line)
			t.Logf("%s: the list has %+v", line, c.openProblems())
			if got := in.take(); len(got) > 0 {
				t.Errorf("got %+v, want no message", got)
			}
		}
	}
	database := func() string {
		c.running("node1", "shop_db", 1)
		return c.tasks("node1", "shop_db")[0].Node
	}
	for round, began := 0, time.Now(); time.Since(began) < *routineTime; round++ {
		do(fmt.Sprintf("ROUND=%d meshctl stack deploy --detach=false --resolve-image never -c %s shop", round, stack),
			"meshctl service scale shop_web=6", "meshctl service scale shop_web=0", "meshctl service scale shop_web=2",
			"meshctl service update --no-resolve-image --env-add EXTRA=1 shop_db", "meshctl service rollback shop_db")
		home := database()
		do("meshctl node drain --wait "+home, "meshctl node update --availability active "+home)
		if database() == home {
			t.Errorf("the database has stayed on %s", home)
		}
		for _, node := range []string{c.leader("node1"), fmt.Sprint("node", 4-round%4)} {
			c.signal(node, lab.Meshd, syscall.SIGTERM)
			c.revive(node)
		}
		for i, served := range visitors {
			if n := served.Swap(0); n < minCalls {
				t.Errorf("round %d: visitor %d got only %d pages", round, i, n)
			}
		}
	}
	time.Sleep(listLimit + alerts.DefaultWait) // a message about the last round would have come by then
	c.typed("meshctl notify test ops")
	if got, open := in.take(), c.openProblems(); len(got) != 1 || got[0].Event != send.Test || len(open) > 0 {
		t.Errorf("got the messages %+v and the problems %+v, want only the test message", got, open)
	}
}

// revive starts what does not run on some nodes, and waits until all four nodes are ready under a leader.
func (c *cluster) revive(nodes ...string) {
	c.t.Helper()
	for _, node := range nodes {
		c.must("meshctl", "lab", "start", "--name", c.name, node)
	}
	c.eventually("all nodes are ready", func() error {
		for _, manager := range []string{"node1", "node2", "node3"} {
			if err := readyNodes(c, manager, 4); err != nil {
				return err
			}
		}
		if slices.ContainsFunc(c.openProblems(), isNoLeader) {
			return errors.New("node1 has no leader")
		}
		return nil
	})
}

func isNoLeader(p report.OpenProblem) bool { return p.Reason == report.ReasonNoLeader }
