package e2e

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/long"
)

// psSays waits until "docker service ps" shows a text.
func (c *cluster) psSays(service, want string) {
	c.t.Helper()
	c.eventually(service+" says "+want, func() error {
		if r := c.docker("node1", "service", "ps", "--no-trunc", service); !strings.Contains(r.out, want) {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
}

// explainsHindrances has a worker, and a server with an empty anonymous volume, which sleeps until it has a client.
func explainsHindrances(c *cluster) {
	c.create("worker", strings.Fields("-l mesh.idle=1s -l mesh.idle.wait=1s --network inner --entrypoint sleep "+image)...)
	c.sleeper("used", "-p", "8004:8080", "--mount", "src=documents,dst=/db", "--mount", "type=volume,dst=/configdb")
	conn, err := c.outsideNetns().DialContext(c.t.Context(), "tcp", c.address("node2")+":8004")
	if err != nil {
		c.t.Fatal(err)
	}
	defer conn.Close()
	c.psSays("used", "awake: a connection from "+c.addressesOf("client")[0]+" was open")
	c.psSays("worker", "awake: it listens on no TCP port")
}

// TestSlowClients has the cases that take minutes: clients that vanish, and requests that run while a service shrinks.
func TestSlowClients(t *testing.T) {
	long.Only(t)
	requireMachine(t)
	c := up(t, labname.Of("e2eslowclients"), "--nodes", "2", "--managers", "1")
	c.loadSample()
	c.mustDocker("node1", "load", "-q", "-i", guestbookBases)
	var all sync.WaitGroup
	for name, run := range map[string]func(*cluster){
		"vanished": outlastsVanishedClient, "shrink": shrinksWithoutLoss, "stubborn": wakesBesideStubbornTask,
	} {
		all.Go(func() { t.Run(name, func(t *testing.T) { run(c.sub(t)) }) })
	}
	all.Wait()
}

// listener is a server without TCP keepalive or a handler for SIGTERM, which a first process therefore ignores.
const listener = `import socket
server, clients = socket.create_server(("", 8080)), []
while True:
    clients.append(server.accept()[0])
    clients[-1].sendall(b"!")`

func (c *cluster) pythonSleeper(name, port string) {
	c.t.Helper()
	flags := strings.Fields("-l mesh.idle=1s --update-monitor 1ms --stop-grace-period 45s --constraint node.hostname==node1")
	c.create(name, append(flags, "-p", port+":8080", "--entrypoint", "python3", "python:3-slim", "-c", listener)...)
}

func (c *cluster) greeted(port string) net.Conn {
	c.t.Helper()
	var conn net.Conn
	err := lab.InNetns(c.name+"-client", func() (err error) {
		conn, err = (&net.Dialer{KeepAlive: -1}).DialContext(c.t.Context(), "tcp", c.address("node2")+":"+port)
		return err
	})
	if err == nil {
		c.t.Cleanup(func() { conn.Close() })
		_, err = conn.Read(make([]byte, 1))
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return conn
}

func outlastsVanishedClient(c *cluster) {
	for name, port := range map[string]string{"silent": "8001", "gone": "8002"} {
		c.pythonSleeper(name, port)
		c.running("node1", name, 1)
		c.greeted(port)
	}
	first := c.tasks("node1", "silent")
	const drop = "add table ip gone; add chain ip gone in { type filter hook input priority 0; }; add rule ip gone in tcp sport 8002 drop"
	if r := c.outside("nft", drop); r.code != 0 {
		c.t.Fatal(r)
	}
	c.within(3*patience, "the service of the vanished client sleeps", func() error {
		if tasks := c.tasks("node1", "gone"); len(tasks) > 0 {
			return fmt.Errorf("%v runs", tasks)
		}
		return nil
	})
	c.psSays("gone", "killed when it fell asleep")
	if now := c.tasks("node1", "silent"); !slices.Equal(now, first) {
		c.t.Errorf("the service of the silent client has the tasks %v, want still %v", now, first)
	}
}

func wakesBesideStubbornTask(c *cluster) {
	c.pythonSleeper("stubborn", "8003")
	c.running("node1", "stubborn", 1)
	c.running("node1", "stubborn", 0)
	c.greeted("8003") // it would be refused after 30 of the 45 seconds
}

func shrinksWithoutLoss(c *cluster) {
	c.create("web", strings.Fields("-l mesh.scale=1..3 -l mesh.http.host=web.test -l mesh.http.tls=off --replicas 3 "+image)...)
	c.running("node1", "web", 3)
	addr := c.address("node2") + ":80"
	c.eventually("the route works", func() error {
		if got := c.browse(c.t.Context(), addr, "http://web.test/", ""); !strings.HasPrefix(got, "200") {
			return errors.New(got)
		}
		return nil
	})
	var callers sync.WaitGroup
	end := time.Now().Add(10 * time.Minute)
	for i := range 8 {
		callers.Go(func() {
			for c.ls("web") != "replicated 1/1" && time.Now().Before(end) {
				c.browses(addr, fmt.Sprintf("http://web.test/slow?for=%ds", 45+i), "200 done")
			}
		})
	}
	callers.Wait()
	c.eventually("only one task is left", func() error {
		if tasks, err := c.allTasks("web"); len(tasks) != 1 {
			return fmt.Errorf("%d tasks, error %w", len(tasks), err)
		}
		return nil
	})
}
