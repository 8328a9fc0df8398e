package nodes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/context/docker"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/clitest"
	"github.com/meshd/meshd/cmd/meshctl/connect"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// machines is a directory with stubs for ssh and the programs of all machines.
type machines struct {
	t   *testing.T
	dir string
}

// newMachines puts the stubs in PATH. logins are branches of a shell's case for the arguments of ssh, which set $node to the ID of a machine.
func newMachines(t *testing.T, logins string) machines {
	m := machines{t, t.TempDir()}
	t.Setenv("PATH", m.dir+":"+os.Getenv("PATH"))
	t.Setenv("STUBS", m.dir)
	t.Setenv("SUDO_UID", "")
	t.Setenv("node", "localid")
	m.stub("ssh", `while [ $# -gt 1 ]; do case $1 in -oBatchMode=yes) batch=yes ;; -o* | -T | --) ;; *) to="${to:+$to }$1" ;; esac; shift; done
refuse() { echo "$to" >>"$STUBS/refused"; printf '%s\r\n' "$1" >&2; exit 255; }
case $to in
`+logins+`
*) refuse "Permission denied (publickey)." ;;
esac
exec sh -c "$1"`)
	m.stub("id", "echo 1000")
	m.stub("sudo", `shift; [ "$1" != true ] || cat >/dev/null; exec "$@"`) // as with log_input
	m.stub("ip", `echo "$3 dev eth0 src 192.0.2.99 uid 0"`)
	m.stub("meshctl", `case $* in
*NodeID*) echo $node ;;
*LocalNodeState*) echo active ;;
--version) echo "meshctl version 2.0, commit x" ;;
*) echo "$* <$(cat)>" >>"$STUBS/log" ;;
esac`)
	for _, name := range []string{"dpkg", "rpm", "apt-get", "dnf"} {
		m.stub(name, `for last; do :; done; echo "$node `+name+` $(cat -- "$last" 2>/dev/null)" >>"$STUBS/log"`)
	}
	return m
}

func (m machines) write(name, text string) string {
	path := filepath.Join(m.dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o755)); err != nil {
		m.t.Fatal(err)
	}
	return path
}

func (m machines) stub(name, script string) { m.write(name, "#!/bin/sh\n"+script+"\n") }

func (m machines) want(name, want string) {
	m.t.Helper()
	if got, _ := os.ReadFile(filepath.Join(m.dir, name)); string(got) != want {
		m.t.Errorf("%s has %q, want %q", name, got, want)
	}
}

func wantError(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Errorf("got %v, want an error with %q", err, part)
		}
	}
}

// fakeCLI is connected to the first node of a swarm.
type fakeCLI struct {
	command.Cli
	host string
	api  *fakeSwarm
}

func newCLI(t *testing.T, host string, nodes ...swarm.Node) fakeCLI {
	f := &fakeSwarm{nodes: nodes, level: report.ClusterLevel{Level: int(store.Floor)}}
	mux := http.NewServeMux()
	mux.Handle(report.GetLevel.Path, clitest.Answer(&f.level))
	f.dial = clitest.Daemon(t, mux.ServeHTTP).Dialer()
	return fakeCLI{clitest.NewCLI(t, command.WithCombinedStreams(io.Discard)), host, f}
}

func (c fakeCLI) Client() client.APIClient { return c.api }

func (c fakeCLI) DockerEndpoint() (e docker.Endpoint) {
	e.Host = c.host
	return e
}

func (f *fakeSwarm) Dialer() func(context.Context) (net.Conn, error) { return f.dial }

func (f *fakeSwarm) Info(context.Context, client.InfoOptions) (r client.SystemInfoResult, _ error) {
	r.Info.Swarm = swarm.Info{NodeID: f.nodes[0].ID, RemoteManagers: []swarm.Peer{{NodeID: f.nodes[0].ID, Addr: "192.0.2.1:2377"}}}
	return r, nil
}

func (f *fakeSwarm) NodeInspect(context.Context, string, client.NodeInspectOptions) (client.NodeInspectResult, error) {
	err := f.failOnce
	f.failOnce = nil
	return client.NodeInspectResult{Node: clitest.NodeWithVersion("any", "2.0")}, err
}

func (f *fakeSwarm) NodeUpdate(_ context.Context, id string, o client.NodeUpdateOptions) (r client.NodeUpdateResult, _ error) {
	f.nodes = append(f.nodes, swarm.Node{ID: id, Spec: o.Spec})
	return r, nil
}

func nodeAt(name, addr string) swarm.Node {
	n := clitest.NodeWithVersion(name, "1.0")
	n.Status.Addr, n.Description = addr, store.WithVersion(n.Description, "1.0")
	return n
}

func TestAdd(t *testing.T) {
	m := newMachines(t, `"-p 2222 admin@192.0.2.2") node=newid; printf 'half a line' ;;
root@192.0.2.4) echo 'Please login as the user "admin"'; exit ;;`)
	cli := newCLI(t, connect.DefaultHost, nodeAt("local", "192.0.2.1"))
	cli.api.dial = clitest.Daemon(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/mesh/nodes/newid/net/proof" {
			m.write("proven", "yes")
			fmt.Fprint(w, `[{"Check": "paths", "Level": "problem"}]`) // the node has joined all the same
			return
		}
		m.write("allowed", r.URL.RawQuery)
	}).Dialer()
	const good = "ssh://admin@192.0.2.2:2222"
	o := AddOptions{Package: m.write("new.deb", "content")}
	wantError(t, Add(t.Context(), cli, []string{good, "admin@"}, o), "invalid host")
	wantError(t, Add(t.Context(), cli, []string{"192.0.2.3", good, "root@192.0.2.4"}, o), "ssh 192.0.2.3: Permission denied (publickey).\n", "Please login as")
	m.want("log", "newid dpkg content\nsetup --yes --token - --join 192.0.2.1:2377 <>\n")
	m.want("allowed", "address=192.0.2.2&address=192.0.2.99")
	m.want("proven", "yes")
	if n := cli.api.nodes[1:]; len(n) != 1 || n[0].ID != "newid" || n[0].Spec.Labels[label.SSH] != good {
		t.Errorf("updated %+v, want the destination in a label of the new node", n)
	}
	m.stub("sudo", "echo 'a password is required' >&2; exit 1")
	wantError(t, Add(t.Context(), cli, []string{good}, o), "a password is required", "must be root")
}
