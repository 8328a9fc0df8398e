package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/long"
)

const guestbookBases = "../../../build/guestbook/bases.tar"

// TestSleep runs services that sleep and scale side by side. Clients come through another node than that of the task, and never retry.
func TestSleep(t *testing.T) {
	requireMachine(t)
	c := up(t, labname.Of("e2esleep"), "--nodes", "2", "--managers", "1")
	c.loadSample()
	c.mustDocker("node1", "network", "create", "-d", "overlay", "inner")
	c.create("front", "--network", "inner", "--constraint", "node.hostname==node2", image)
	for name, run := range map[string]func(*cluster){
		"outside": wakesFromOutside, "inside": wakesFromInside, "sessions": wakesForSessions, "use": countsOnlyUse,
		"deploy": deploysAsleep, "postgres": postgresSleeps, "scale": scalesWithLoad,
		"labels": sleepsWithSomeLabels, "hindrances": explainsHindrances,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(c.sub(t))
		})
	}
}

// sleeper creates a service on node1, and returns when it sleeps.
func (c *cluster) sleeper(name string, flags ...string) {
	c.t.Helper()
	common := strings.Fields("-l mesh.idle=1s --network inner --update-monitor 1ms --hostname {{.Task.ID}} --constraint node.hostname==node1")
	c.create(name, slices.Concat(common, flags, []string{image})...)
	c.asleep(name)
}

func (c *cluster) allTasks(service string) ([]swarm.Task, error) {
	list, err := callAPI(c, "node1", func(ctx context.Context, api *client.Client) (client.TaskListResult, error) {
		return api.TaskList(ctx, client.TaskListOptions{Filters: client.Filters{}.Add("service", service)})
	})
	return list.Items, err
}

// asleep waits until all tasks of a service have ended or sleep, and returns the ID of one that sleeps.
func (c *cluster) asleep(service string) (id string) {
	c.t.Helper()
	err := eventually.Within(patience).Every(100 * time.Millisecond).Try(func() error {
		tasks, err := c.allTasks(service)
		id = ""
		for _, tk := range tasks {
			if tk.Status.Message == report.Sleeping {
				id = tk.ID
			} else if tk.Status.State == swarm.TaskStateRunning || tk.DesiredState == swarm.TaskStateReady {
				return fmt.Errorf("task %s is %s", tk.ID, tk.Status.State)
			}
		}
		if id == "" {
			return errors.Join(errors.New("no task sleeps"), err)
		}
		return nil
	})
	if err != nil {
		c.t.Fatalf("%s does not sleep: %v\n%s", service, err, c.docker("node1", "service", "ps", "--no-trunc", service))
	}
	return id
}

// browse sends one request from outside to addr, as a POST if it has a body. It returns the status and the response, or the error.
func (c *cluster) browse(ctx context.Context, addr, url, body string) string {
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return err.Error()
	}
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return c.outsideNetns().DialContext(ctx, network, addr)
	}
	resp, err := (&http.Client{Timeout: patience, Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}).Do(req)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%d %s", resp.StatusCode, text)
}

// browses checks that the result of a request contains all texts.
func (c *cluster) browses(addr, url string, texts ...string) {
	c.t.Helper()
	got := c.browse(c.t.Context(), addr, url, "")
	if slices.ContainsFunc(texts, func(want string) bool { return !strings.Contains(got, want) }) {
		c.t.Errorf("%s at %s: got %q, want %q", url, addr, got, texts)
	}
}

func wakesFromOutside(c *cluster) {
	c.sleeper("site", "-p", "8001:8080", "-l", "mesh.http.host=site.test", "-l", "mesh.http.tls=off")
	c.prints(c.meshctl("node1", "service", "ls", "--filter", "name=site"), "sleeping")
	nodes, from := c.nodes(), c.addressesOf(lab.Client)[0]
	for port, field := range map[string]string{":80": "forwarded", ":8001": "client"} {
		prepared := c.asleep("site")
		var callers sync.WaitGroup
		for i := range 20 {
			callers.Go(func() {
				c.browses(nodes[i%2].Address+port, "http://site.test/", prepared, fmt.Sprintf("%q:%q", field, from))
			})
		}
		callers.Wait()
	}
	c.asleep("site")
	if tasks, err := c.allTasks("site"); len(tasks) != 4 {
		c.t.Errorf("got %d tasks and error %v, want the first task, one for each wake, and one that sleeps", len(tasks), err)
	}
}

func wakesFromInside(c *cluster) {
	front := c.one("front")
	c.create("calls", "-l", "mesh.idle=1s", "-l", "mesh.protocol=8080/http", "--network", "inner", "--update-monitor", "1ms", image)
	c.sleeper("plain")
	for service, field := range map[string]string{"plain": "client", "calls": "forwarded"} {
		c.asleep(service)
		if r, want := c.in(front, "sample", "get", "-timeout", "40s", "-field", field, "http://"+service+":8080/"), c.addrOn(front, "inner"); r.out != want {
			c.t.Errorf("%s: got %v, want %s %s", service, r, field, want)
		}
	}
	c.asleep("calls") // the proxy's idle connections are no use
}

// wakesForSessions has two services, because a session keeps one awake for a while.
func wakesForSessions(c *cluster) {
	c.create("shell", "-l", "mesh.idle=1s", "--network", "inner", "--update-monitor", "1ms", image)
	c.sleeper("tunnel")
	c.asleep("shell")
	c.typed("meshctl service exec shell sample get http://127.0.0.1:8080/")
	prepared := c.asleep("tunnel")
	if got := c.must("sample", "get", "-timeout", "40s", "-field", "hostname", "http://"+c.forward("0:tunnel:8080")+"/"); got != prepared {
		c.t.Errorf("reached %s, want task %s", got, prepared)
	}
}

func countsOnlyUse(c *cluster) {
	addr := c.address("node2")
	c.sleeper("guarded", "-p", "8002:8080", "-l", "mesh.allow.from="+c.addressesOf(lab.Client)[0]+"/32", "-l", "mesh.http.host=guarded.test",
		"-l", "mesh.http.tls=off", "-l", "mesh.http.allow=192.0.2.0/24", "-l", "mesh.http.health=/healthz")
	front, prepared := c.one("front"), c.asleep("guarded")
	knock := func() {
		c.browses(addr+":80", "http://guarded.test/", "403 ")
		c.refused(c.in(front, "sample", "get", "http://guarded:8080/"), "refused")
	}
	knock()
	stays := func(what string, running int) {
		changed := eventually.Within(3 * time.Second).Every(100 * time.Millisecond).Try(func() error {
			if len(c.tasks("node1", "guarded")) == running {
				return errors.New("no change")
			}
			return nil
		})
		if changed == nil {
			c.t.Fatalf("want %d running tasks %s", running, what)
		}
	}
	stays("after refused clients", 0)

	conn, err := c.outsideNetns().DialContext(c.t.Context(), "tcp", addr+":8002")
	if err != nil {
		c.t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprint(conn, "GET /healthz HTTP/1.1\r\nHost: guarded\r\n\r\n")
	c.running("node1", "guarded", 1)
	stays("while a silent connection is open", 1)
	fmt.Fprint(conn, "GET / HTTP/1.0\r\n\r\n")
	if got, err := io.ReadAll(conn); !strings.Contains(string(got), prepared) {
		c.t.Errorf("got %q and error %v, want a response of task %s", got, err, prepared)
	}
	conn.Close()
	c.eventually("the service sleeps although refused clients keep calling", func() error {
		if knock(); len(c.tasks("node1", "guarded")) > 0 {
			return errors.New("it runs")
		}
		return nil
	})
}

func deploysAsleep(c *cluster) {
	c.sleeper("staging", "-p", "8003:8080")
	c.typed("meshctl service update --no-resolve-image --env-add VERSION=two staging")
	c.asleep("staging")
	c.prints(c.docker("node1", "service", "logs", "staging"), "sample two serves")
	c.browses(c.address("node2")+":8003", "http://staging/", `"version":"two"`)
}

func postgresSleeps(c *cluster) {
	c.mustDocker("node2", "load", "-q", "-i", guestbookBases)
	c.typed("echo sesame | docker secret create password -", "meshctl volume target set "+c.t.TempDir(), "meshctl volume target password")
	c.create("db", strings.Fields(`-l mesh.idle=1s -p 5432:5432 --update-monitor 1ms --constraint node.hostname==node2 --secret password
		-e POSTGRES_PASSWORD_FILE=/run/secrets/password --mount src=data,dst=/var/lib/postgresql postgres:18`)...)
	psql := func(query, want string) {
		c.t.Helper()
		c.asleep("db")
		if r := c.outside("psql", "-XAtq", "postgres://postgres:sesame@"+c.address("node1"), "-c", query); r.code != 0 || r.out != want {
			c.t.Fatalf("%s: got %v, want %q", query, r, want)
		}
	}
	psql("CREATE TABLE visits AS SELECT host(inet_client_addr())", "")
	prepared := c.asleep("db")
	c.typed("meshctl volume backup data")
	c.prints(c.meshctl("node1", "volume", "backups", "--format", "{{.Size}}", "data"), "MB")
	c.mustDocker("node2", "system", "prune", "--all", "--force")
	if now := c.asleep("db"); now != prepared {
		c.t.Errorf("after a backup and a prune, task %s sleeps, want still %s", now, prepared)
	}
	c.engine("node2", "system", "prune", "--all", "--force")
	c.engine("node2", "volume", "prune", "--all", "--force")
	psql("TABLE visits", c.addressesOf(lab.Client)[0])
}

func scalesWithLoad(c *cluster) {
	deploy := "meshctl stack deploy --detach=false --resolve-image never -c testdata/scaled.yml shop"
	c.typed("VERSION=one " + deploy)
	addr := c.address("node2") + ":80"
	ctx, stop := context.WithCancel(c.t.Context())
	var callers sync.WaitGroup
	defer callers.Wait()
	defer stop()
	for range 10 {
		callers.Go(func() {
			for ctx.Err() == nil && !c.t.Failed() {
				c.browses(addr, "http://shop.test/slow?for=500ms", "200 done")
			}
		})
	}
	c.running("node1", "shop_web", 3)
	stop()
	callers.Wait()
	c.typed("VERSION=two " + deploy)
	if got := c.ls("shop_web"); got != "replicated 3/3" {
		c.t.Errorf("after a deploy, the service is %s, want 3/3", got)
	}
	c.browses(addr, "http://shop.test/", `"version":"two"`)
	c.prints(result{out: c.swarmEvents("node1", "service=shop_web")}, "with a target of 2 for each task")
	if !long.Run() {
		return
	}
	eventually.Within(8*time.Minute).Every(time.Millisecond).True(c.t, "the service shrinks while a client calls it", func() bool {
		for range 10 {
			c.browses(addr, "http://shop.test/slow?for=200ms", "200 done")
		}
		return c.ls("shop_web") == "replicated 1/1"
	})
}
