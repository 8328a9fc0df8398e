package e2e

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/need"
)

// Connections of the last release survive an upgrade, short ones while meshd is stopped, and a full table. They enter at node1, and
// pass network policy on node2. The second port has direct server return.
func TestConnectionTable(t *testing.T) {
	requireMachine(t)
	const limit = 1024
	c := &upgraded{cluster: prepare(t, labname.Of("e2etable"))}
	c.next = withDaemonFlags(t, need.Path("bin/meshd"), fmt.Sprint("--max-connections=", limit))
	c.env = append(c.env, "MESHD="+withDaemonFlags(t, buildRelease(t, need.LastRelease(t)), ""))
	c.up("--nodes", "2", "--managers", "1")
	c.loadSample()
	for name, flags := range map[string]string{"plain": "-p 7001:7000", "direct": "-p 7002:7000 -l mesh.ingress=dsr"} {
		flags += " -l mesh.allow.from=outside:7000 --constraint node.hostname==node2 --entrypoint sample " + image + " bench-serve"
		c.create(name, strings.Fields(flags)...)
		c.running("node1", name, 1)
	}
	v := &echoClient{cluster: c.cluster, ports: []string{c.address("node1") + ":7001", c.address("node1") + ":7002"}}
	c.eventually("both ports respond", func() error { return v.open(2, true) })
	for _, node := range []string{"node1", "node2"} {
		v.mustOpen(20, true)
		c.start(node, c.next)
		c.eventually(node+" has counted its connections", func() error { return v.counted(node, len(v.quiet)) })
		v.mustOpen(3*limit, false)
	}

	c.signal("node1", lab.Meshd, syscall.SIGTERM)
	c.signal("node2", lab.Meshd, syscall.SIGTERM)
	v.mustOpen(6*limit, false)
	c.must("meshctl", "lab", "start", "--name", c.name, "node1", "node2")

	if err := v.open(limit, true); !errors.Is(err, syscall.ECONNREFUSED) || len(v.quiet) < limit/2 {
		t.Errorf("after %d connections: got %v, want a refusal when the table is crowded", len(v.quiet), err)
	}
	c.shows("problem ls", "has refused new connections")
	for i, conn := range v.quiet {
		if err := echoOn(conn, "x"); err != nil {
			t.Errorf("quiet connection %d to %s: %v", i, conn.RemoteAddr(), err)
		}
		conn.Close()
	}
	c.eventually("there is room again", func() error { return v.open(2, false) })
}

func withDaemonFlags(t *testing.T, meshd, flags string) string {
	path := filepath.Join(t.TempDir(), "meshd")
	script := fmt.Sprintf("#!/bin/sh\nexec %q \"$@\" --prefer-offline-images %s\n", meshd, flags)
	if err := os.WriteFile(path, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

// echoClient calls bench-serve from outside.
type echoClient struct {
	*cluster
	ports []string
	quiet []net.Conn
}

// echoOn sends a text, and waits for one byte.
func echoOn(conn net.Conn, text string) error {
	conn.SetDeadline(time.Now().Add(time.Minute))
	io.WriteString(conn, text)
	_, err := conn.Read(make([]byte, 1))
	return err
}

// open makes n connections to the ports in turn. Unless it keeps them, it closes half of them, and resets the others.
func (v *echoClient) open(n int, keep bool) error {
	return lab.InNetns(v.name+"-client", func() error {
		for i := range n {
			conn, err := (&net.Dialer{KeepAlive: -1, Timeout: 10 * time.Second}).Dial("tcp", v.ports[i%len(v.ports)])
			if err != nil {
				return err
			}
			if err := echoOn(conn, "ex"); err != nil {
				return errors.Join(err, conn.Close())
			}
			if keep {
				v.quiet = append(v.quiet, conn)
				v.t.Cleanup(func() { conn.Close() })
				continue
			}
			if i%4 >= 2 {
				conn.(*net.TCPConn).SetLinger(0)
			}
			conn.Close()
		}
		return nil
	})
}

func (v *echoClient) mustOpen(n int, keep bool) {
	v.t.Helper()
	if err := v.open(n, keep); err != nil {
		v.t.Fatal(err)
	}
}

func (v *echoClient) counted(node string, least int) error {
	const name = `meshd_connection_table_entries{part="balancer"}`
	if got := int(v.metrics(node, name)[name]); got < least {
		return fmt.Errorf("it counts %d, want at least %d", got, least)
	}
	return nil
}
