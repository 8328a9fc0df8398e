package tasknetwork

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/labtest"
	"github.com/meshd/meshd/test/support/need"
)

var binFlag = flag.String("network.bin", need.Path("bin"), "absolute path of the directory with meshd and meshctl")

func TestMain(m *testing.M) { os.Exit(labtest.Run(m)) }

// host is the network namespace of a machine or a container.
type host struct {
	ns *os.File
	// addrs has its IPv4 and its IPv6 address.
	addrs [2]netip.Addr
}

func openHost(t testing.TB, path string) host {
	ns, err := os.Open(path)
	labtest.Must(t, err)
	t.Cleanup(func() { ns.Close() })
	h := host{ns: ns}
	h.sh(t, "sysctl -w net.ipv4.icmp_ratemask=0 net.ipv6.icmp.ratemask=127") // otherwise only some of many refusals are sent
	// Otherwise Linux drops a datagram if many others come between its fragments.
	h.sh(t, "sysctl -w net.ipv4.ipfrag_max_dist=0")
	for i, family := range []string{"-4", "-6"} {
		fields := strings.Fields(h.sh(t, "ip -o "+family+" address show dev eth0 scope global"))
		if len(fields) > 3 {
			h.addrs[i] = netip.MustParsePrefix(fields[3]).Addr()
		}
	}
	return h
}

func (h host) do(f func() error) error { return link.InContainer(h.ns, f) }

func (h host) sh(t testing.TB, script string) string {
	t.Helper()
	var out []byte
	err := h.do(func() (err error) {
		out, err = exec.Command("sh", "-ec", script).CombinedOutput()
		return err
	})
	if err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
	return string(out)
}

// site is a cluster whose engines also have their own bridges.
type site struct {
	*labtest.Lab
	t      testing.TB
	dir    string
	infos  []lab.NodeInfo
	nodes  []host
	client host
}

var labs atomic.Int32

func newSite(t testing.TB, nodes int) *site { return startSite(t, lab.Options{Nodes: nodes}) }

func startSite(t testing.TB, o lab.Options) *site {
	need.Lab(t)
	need.Full(t)
	name := labname.Of(fmt.Sprint("net", labs.Add(1)))
	o.Name, o.Managers, o.EngineBridge, o.Meshd = name, 1, true, *binFlag+"/meshd"
	l := labtest.Start(t, o, nil)
	s := &site{Lab: l, t: t, dir: t.TempDir(), client: openHost(t, "/run/netns/"+name+"-"+lab.Client)}
	s.infos = l.Nodes(t)
	for _, n := range s.infos {
		s.nodes = append(s.nodes, openHost(t, "/run/netns/"+name+"-"+n.Name))
	}
	l.LoadBuilt(t, "sample.tar")
	eventually.Within(time.Minute).Every(time.Second).NoError(t, "eBPF on all nodes", func() error {
		if out, _ := s.tryMeshctl("net", "check"); strings.Count(out, "data path ebpf") != o.Nodes {
			return errors.New(out)
		}
		return nil
	})
	return s
}

// run runs a command on a node, with a socket as its DOCKER_HOST, and returns all that it prints.
func (s *site) run(node int, socket string, argv ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 4*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "env", append([]string{"-C", s.dir, "DOCKER_HOST=unix://" + socket}, argv...)...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + s.dir}
	out, err := s.CombinedOutput(s.infos[node].Name, cmd)
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", argv, err, out)
	}
	return out, err
}

func (s *site) tryMeshctl(args ...string) (string, error) {
	return s.run(0, s.infos[0].Socket, append([]string{*binFlag + "/meshctl"}, args...)...)
}

func (s *site) meshctl(args ...string) string {
	s.t.Helper()
	out, err := s.tryMeshctl(args...)
	labtest.Must(s.t, err)
	return out
}

// compose runs Docker Compose on the first node.
func (s *site) compose(args ...string) {
	s.t.Helper()
	_, err := s.run(0, s.infos[0].Engine, append([]string{need.Tool(s.t, "projects/docker-compose")}, args...)...)
	labtest.Must(s.t, err)
}

func (s *site) save(name, text string) {
	path := filepath.Join(s.dir, name)
	labtest.Must(s.t, os.MkdirAll(filepath.Dir(path), 0o755))
	labtest.Must(s.t, os.WriteFile(path, []byte(text), 0o644))
}

// container returns the namespace of a node's running container with some labels.
func (s *site) container(node int, labels ...string) host {
	s.t.Helper()
	engine := s.EngineAPI(s.t, s.infos[node].Name)
	defer engine.Close()
	list, err := engine.ContainerList(s.t.Context(), client.ContainerListOptions{Filters: client.Filters{}.Add("label", labels...)})
	if err != nil || len(list.Items) != 1 {
		s.t.Fatalf("want one container with the labels %s, got %d: %v", labels, len(list.Items), err)
	}
	found, err := engine.ContainerInspect(s.t.Context(), list.Items[0].ID, client.ContainerInspectOptions{})
	labtest.Must(s.t, err)
	key := strings.TrimPrefix(found.Container.NetworkSettings.SandboxKey, "/var") // an absolute link would lead out of the node
	return openHost(s.t, fmt.Sprintf("/proc/%d/root%s", s.infos[node].PID, key))
}

// labAddr returns an address on the lab's link that no machine has at first.
func (s *site) labAddr(v6 int, last byte) netip.Addr {
	b := s.client.addrs[v6].AsSlice()
	b[len(b)-1] = last
	a, _ := netip.AddrFromSlice(b)
	return a
}
