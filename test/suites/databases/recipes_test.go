package databases

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/long"
)

// manual follows the README of an example.
type manual struct {
	*drill
	stack   string // the example's directory, and the stack's name in the lab
	printed string // the stack's name in the README
	db      string // the service that has the data
	// fill creates the products with the value $1, drop removes them, and read prints their value. They run in a task of db.
	fill, drop, read string
	restoring        string // the heading of the recipe
}

var (
	shellBlock = regexp.MustCompile("(?s)```sh\n(.*?)```")
	release    = regexp.MustCompile(`volume release (\w+)-\d`)
	newestID   = regexp.MustCompile(`--id (\w+) for the newest`)
)

// recipe returns the commands below a heading, with the stack's name in the lab.
func (m manual) recipe(heading string) (script string) {
	text, err := os.ReadFile(filepath.Join(root, "examples", m.stack, "README.md"))
	m.must(err)
	_, section, _ := strings.Cut(string(text), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, block := range shellBlock.FindAllStringSubmatch(section, -1) {
		script += strings.ReplaceAll(block[1], " "+m.printed+"_", " "+m.stack+"_")
	}
	if script == "" {
		m.t.Fatalf("the README of %s has no commands below %q", m.stack, heading)
	}
	return script
}

// follow runs commands on the first manager. Each must succeed at its first attempt.
func (m manual) follow(script string) {
	ctx, cancel := context.WithTimeout(m.t.Context(), 2*patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-exc", `meshctl() { "$program" "$@"; }`+"\n"+script)
	cmd.Env = append(os.Environ(), "program="+meshctlProgram(), "DOCKER_HOST=unix://"+m.nodes[nodes[0]].Socket)
	if out, err := cmd.CombinedOutput(); err != nil {
		m.t.Fatalf("the recipe has failed: %v:\n%s", err, out)
	}
}

func (m manual) inTask(script string, args ...string) (string, error) {
	out, err := m.try(append([]string{"service", "exec", m.db, "sh", "-ec", script, "sh"}, args...)...)
	return strings.TrimSpace(out), err
}

// restore removes data after a backup, and gets it back. The caller checks that no other write is lost.
func (m manual) restore(value string) {
	_, err := m.inTask(m.drop+"\n"+m.fill, value)
	m.must(err)
	m.require("the member that is backed up has the data", func(ctx context.Context) error { return m.allRead(ctx, value) })
	m.follow(m.recipe("Back up"))
	_, err = m.inTask(m.drop)
	m.must(err)
	if got, _ := m.inTask(m.read); got == value {
		m.t.Fatal("the data is still there")
	}

	recipe := m.recipe(m.restoring)
	said, err := m.try("volume", "restore", m.db+"-1")
	if id := newestID.FindStringSubmatch(said); id != nil { // the member was replaced since an earlier backup
		recipe = strings.Replace(recipe, "volume restore ", "volume restore --id "+id[1]+" ", 1)
		said, err = m.try("volume", "restore", "--id", id[1], m.db+"-1")
	}
	if err == nil || !strings.Contains(said, "the other members keep their data") {
		m.t.Fatalf("a restore in place has not warned and asked: %v: %s", err, said)
	}
	m.follow(recipe)
	m.require("all members have the data again", func(ctx context.Context) error { return m.allRead(ctx, value) })
}

func (m manual) allRead(ctx context.Context, want string) error {
	answers, err := m.askAll(ctx, service{name: m.db, replicas: len(nodes)}, "sh", "-ec", m.read)
	for task, got := range answers {
		if strings.TrimSpace(got) != want {
			return fmt.Errorf("%s has %q, want %q", task, got, want)
		}
	}
	return err
}

// replace destroys a machine with its disk, and puts an empty one in its place. meanwhile runs while the cluster has two machines.
func (m manual) replace(machine string, meanwhile func(string)) {
	slots := map[string]string{}
	for line := range strings.Lines(m.meshctl("volume", "ls", "--all-nodes")) {
		if fields := strings.Fields(line); len(fields) > 1 && fields[1] == machine && !strings.Contains(line, "released") {
			owner, _, _ := strings.Cut(fields[0], "-")
			slots[owner] = fields[0]
		}
	}
	m.must(m.lab.Kill(m.t.Context(), machine))
	m.must(os.RemoveAll(m.lab.Disk(machine)))
	m.require(machine+" is down", func(ctx context.Context) error {
		n, err := m.nodes[nodes[0]].meshd.NodeInspect(ctx, machine, client.NodeInspectOptions{})
		if err == nil && n.Node.Status.State != swarm.NodeStateDown {
			err = fmt.Errorf("it is %s", n.Node.Status.State)
		}
		return err
	})
	script := release.ReplaceAllStringFunc(m.recipe("Replace a dead server"), func(command string) string {
		return "volume release --yes " + slots[release.FindStringSubmatch(command)[1]]
	})
	m.follow(strings.ReplaceAll(script, "node3", machine))
	meanwhile(machine)

	m.must(m.lab.Start(m.t.Context(), machine))
	for _, archive := range m.images { // stands for a pull
		_, err := docker(m.t.Context(), m.nodes[machine].Engine, "load", "--input", filepath.Join(root, "build", archive))
		m.must(err)
	}
	token := strings.TrimSpace(m.meshctl("swarm", "join-token", "--quiet", "manager"))
	_, err := docker(m.t.Context(), m.nodes[machine].Socket, "swarm", "join", "--token", token, m.nodes[nodes[0]].Address)
	m.must(err)
}

func TestRecipesOfEtcd(t *testing.T) {
	long.Only(t)
	chooseSeed(t)
	m := manual{
		drill: &drill{t: t, services: servicesOf("etcd")}, stack: "etcd", printed: "etcd", db: "etcd_member", restoring: "Restore keys",
		fill: `etcdctl put products/teapot "$1"`, drop: "etcdctl del --prefix products/",
		read: "etcdctl get --prefix --print-value-only products/",
	}
	m.start(lab.Options{Name: "etcd"}, "apps/databases.tar")
	defer func() {
		if t.Failed() {
			m.dump()
		}
	}()
	m.meshctl("volume", "target", "set", t.TempDir())
	m.meshctl("network", "create", "--driver", "overlay", "--opt", "encrypted", "etcd")
	m.meshctl("stack", "deploy", "--detach=false", "--resolve-image=never", "-c", root+"/examples/etcd/stack.yaml", "etcd")
	for _, machine := range slices.Concat(nodes[1:], nodes[1:2]) {
		m.restore("before the loss of " + machine)
		m.replace(machine, func(string) {})
		m.require("all members run", m.converged)
		m.require("the new member has the data", func(ctx context.Context) error { return m.allRead(ctx, "before the loss of "+machine) })
	}
}
