package arm64

import (
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/test/programs/vm/qemu"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/need"
)

// The switch is also the router between the machines and the client.
const (
	routerAddr       = "192.0.2.254"
	clientAddr       = "198.51.100.2"
	clientRouterAddr = "198.51.100.1"
)

var wait = eventually.Within(10 * time.Minute).Every(2 * time.Second)

// machine is a virtual machine in which systemd runs.
type machine struct {
	*qemu.Machine
	name, addr string
	// systemd is the process ID of systemd, which has its own PID namespace, since the guest has an init process already.
	systemd string
}

// onHost runs a command on this machine.
func onHost(t *testing.T, command ...string) string {
	t.Helper()
	out, err := exec.Command(command[0], command[1:]...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(command, " "), err, out)
	}
	return string(out)
}

// build returns the files of the package and of the sample program. They are in the project, which the guests see.
func build(t *testing.T) (deb, sample string) {
	t.Helper()
	dist := need.Path("build/vm/dist")
	sample = filepath.Join(dist, "sample")
	onHost(t, "env", "DIST="+dist, need.Path("cmd/packaging/build.sh"), "arm64")
	if err := qemu.Go(t.Context(), "arm64", "build", "-ldflags=-s -w", "-o", sample, need.Path("test/programs/sample")); err != nil {
		t.Fatal(err)
	}
	debs, _ := filepath.Glob(filepath.Join(dist, "meshd_*_arm64.deb"))
	if len(debs) != 1 {
		t.Fatalf("%s has the packages %q, want one", dist, debs)
	}
	return debs[0], sample
}

// network creates the switch, and a client behind it. It returns the client's namespace.
func network(t *testing.T, name string) (hub *qemu.Switch, client string) {
	t.Helper()
	hub, err := qemu.NewSwitch(name + "-switch")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = hub.Close() })
	client = name + "-client"
	onHost(t, "ip", "netns", "add", client)
	t.Cleanup(func() { onHost(t, "ip", "netns", "del", client) })
	onHost(t, "ip", "netns", "exec", hub.Namespace, "sh", "-ec", fmt.Sprintf(`sysctl -qw net.ipv4.ip_forward=1
		ip addr add %s/24 dev %s
		ip link add client up type veth peer name eth0 netns %s
		ip addr add %s/24 dev client
		ethtool -K client tx off`, routerAddr, qemu.Bridge, client, clientRouterAddr))
	onHost(t, "ip", "netns", "exec", client, "sh", "-ec", fmt.Sprintf(`ip link set eth0 up
		ip addr add %s/24 dev eth0
		ip route add default via %s`, clientAddr, clientRouterAddr))
	return hub, client
}

// boot configures the machine's card, and starts systemd and the Docker Engine.
func (m *machine) boot() error {
	_, err := m.Output("bash", "-ec", fmt.Sprintf(`hostname=%s card=%s
		echo $hostname >/proc/sys/kernel/hostname
		tr -d - </proc/sys/kernel/random/uuid >/etc/machine-id
		echo "127.0.0.1 localhost $hostname" >/etc/hosts
		touch /etc/resolv.conf
		ip addr add %s/24 dev $card; ip link set $card up; ip route add default via %s
		for engine in /var/lib/{docker,containerd}; do mkdir -p $engine; mount -t tmpfs none $engine; done
		systemd-sysusers - <<<'g docker'`, m.name, m.Cards[0], m.addr, routerAddr))
	if err != nil {
		return err
	}
	systemd := strings.Fields("unshare --pid --fork --mount-proc --propagation=shared " +
		"/lib/systemd/systemd --unit=basic.target --show-status=no")
	if _, err := m.Start(systemd, []string{"container=other"}, io.Discard, nil); err != nil {
		return err
	}
	return wait.Try(func() error {
		pid, err := m.Output("pgrep", "--oldest", "--exact", "systemd")
		if err != nil {
			return err
		}
		m.systemd = strings.TrimSpace(pid)
		_, err = m.shell("systemctl start docker")
		return err
	})
}

// shell runs commands as an administrator who has logged in.
func (m *machine) shell(script string) (string, error) {
	return m.Output("nsenter", "--target", m.systemd, "--pid", "--mount", "env", "-i", "PATH=/usr/sbin:/usr/bin", "HOME=/root",
		"bash", "-eo", "pipefail", "-c", script)
}

func (m *machine) must(t *testing.T, script string) string {
	t.Helper()
	out, err := m.shell(script)
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(out)
}
