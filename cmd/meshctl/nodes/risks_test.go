package nodes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/docker/cli/cli"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/connect"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// nodeOfRelease returns a node that reports a version and a capability.
func nodeOfRelease(name, version, capability string) swarm.Node {
	n := nodeAt(name, "192.0.2.1")
	n.Description.Engine.Labels = map[string]string{label.Version: version, label.Capability: capability}
	return n
}

// wantFinding fails the test unless err has the exit status of a failed check, and all parts.
func wantFinding(t *testing.T, err error, parts ...string) {
	t.Helper()
	wantError(t, err, parts...)
	if status := (cli.StatusError{}); !errors.As(err, &status) || status.StatusCode != 3 {
		t.Errorf("got %v, want the exit status 3", err)
	}
}

func TestUpgradeRefusesTooMuchSkew(t *testing.T) {
	for _, c := range []struct {
		version, capability string
		level               report.ClusterLevel
		want                string
	}{
		{"", "", report.ClusterLevel{Level: 1}, "older on away"},
		{"0.1.0~dev", "3", report.ClusterLevel{Level: 3}, "older on away"},
		{"0.0.0~20261201000000.8e442f27", "4", report.ClusterLevel{Level: 4}, "older on away"},
		{"0.7.0~~20270101000000.6ced62d0", "4", report.ClusterLevel{Level: 4}, "older on away"},
		{"0.8.0~~20270110000000.a2d5a027", "5", report.ClusterLevel{Level: 4, Obstacle: "release it"}, "needs level 5: release it"},
		{"0.8.0~dev", "5", report.ClusterLevel{Level: 4}, "wait until it has risen"},
	} {
		m := newMachines(t, "")
		away := nodeOfRelease("away", c.version, c.capability)
		away.Status.State = swarm.NodeStateDown
		manager := newCLI(t, connect.DefaultHost, nodeAt("local", "192.0.2.1"), away)
		manager.api.level = c.level
		for _, o := range []UpgradeOptions{{Check: true}, {Package: m.write("new.deb", "2"), Force: true}} {
			wantFinding(t, Upgrade(t.Context(), manager, nil, o), c.want)
			wantFinding(t, Upgrade(t.Context(), manager, []string{"local"}, o), c.want)
		}
		m.want("log", "")
	}
}

func TestUpgradeStopsForChangedDefaults(t *testing.T) {
	defer func(all []check) { risks = all }(risks)
	for name, c := range map[string]struct {
		capability store.Level
		found      []string
		stops      bool
	}{
		"no finding":       {store.Floor, nil, false},
		"finding":          {store.Floor, []string{"db will wait"}, true},
		"already upgraded": {store.Capability, []string{"db will wait"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			risks = []check{func(context.Context, client.APIClient) ([]string, error) { return c.found, nil }}
			m := newMachines(t, "")
			m.stub("systemctl", "echo 0")
			m.stub("dpkg", `echo "$MESHD_UPGRADE" >>"$STUBS/log"`)
			manager := newCLI(t, connect.DefaultHost, nodeOfRelease("local", "1.0", fmt.Sprint(c.capability)))
			o := UpgradeOptions{Package: m.write("new.deb", "2"), Check: !c.stops}
			err := Upgrade(t.Context(), manager, nil, o)
			m.want("log", "")
			if c.stops {
				wantFinding(t, err, "db will wait", "--force")
				o.Force = true
				err = Upgrade(t.Context(), manager, nil, o)
				m.want("log", "force\n")
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
}

func TestPackageStopsForServicesAtRisk(t *testing.T) {
	for tool, path := range map[string]string{"dpkg": "deb/postinst", "rpm": "rpm/post"} {
		script, err := os.ReadFile("../../packaging/" + path)
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range []struct{ manager, status, force, log string }{
			{"id", "0", "", "restart\n"}, {"", "1", "", "restart\n"}, {"id", "1", "", ""}, {"id", "3", "", ""}, {"id", "3", "force", "restart\n"},
		} {
			m := newMachines(t, "")
			for _, name := range []string{"systemctl", "deb-systemd-invoke", "deb-systemd-helper"} {
				m.stub(name, `case $1 in *restart) echo restart >>"$STUBS/log" ;; esac`)
			}
			m.stub("meshctl", `[ "$3" != info ] || exec echo `+c.manager+"; echo shop >&2; exit "+c.status)
			m.stub(tool, m.write("post", strings.ReplaceAll(string(script), "/run/systemd/system", m.dir))+" 2 || [ "+tool+" = rpm ]")
			t.Setenv("MESHD_UPGRADE", c.force)
			out, err := exec.Command("sh", "-c", prelude+installScripts["."+path[:3]]).CombinedOutput()
			if stops := c.log == ""; (err != nil) != stops || strings.Contains(string(out), "shop") != stops {
				t.Errorf("%s, %+v: got %v: %s", path, c, err, out)
			}
			m.want("log", c.log)
		}
	}
}

// preinstall runs the script of the packages with the files and programs of m.
func (m machines) preinstall(arg string) (string, error) {
	script, err := os.ReadFile("../../packaging/preinstall")
	if err != nil {
		m.t.Fatal(err)
	}
	path := m.write("preinstall", strings.ReplaceAll(string(script), "/run/systemd/system", m.dir))
	out, err := exec.Command("sh", path, arg).CombinedOutput()
	return string(out), err
}

func TestPackageRefusesWhileAnOldDaemonRuns(t *testing.T) {
	const running = `echo "..$STUBS"` // a process ID that leads from /proc to the stubs
	for _, c := range []struct {
		arg, systemctl, program string
		refuses                 bool
	}{
		{"install", running, "echo 'flag provided but not defined: -version' >&2; exit 2", true},
		{"upgrade", running, "echo 'meshd version 0.1.0~dev, commit unknown'", true},
		{"2", running, "echo 'meshd version 0.0.0~20261201000000.8e442f27, commit 8e442f27'", true},
		{"abort-upgrade", running, "echo 'meshd version 0.1.0~dev, commit unknown'", false},
		{"upgrade", "echo 0", "echo 'meshd version 0.1.0~dev, commit unknown'", false},
		{"upgrade", "exit 1", "echo 'meshd version 0.1.0~dev, commit unknown'", false},
		{"upgrade", running, "echo 'meshd version 0.7.0~~20270101000000.6ced62d0, commit 6ced62d0'", true},
		{"upgrade", running, "echo 'meshd version 0.8.0~~20270110000000.a2d5a027, commit a2d5a027'", false},
		{"upgrade", running, "echo 'meshd version 0.10.0, commit x'", false},
		{"upgrade", running, "echo 'another program'; exit 1", false},
	} {
		m := newMachines(t, "")
		m.stub("systemctl", c.systemctl)
		m.stub("exe", c.program)
		out, err := m.preinstall(c.arg)
		if (err != nil) != c.refuses || strings.Contains(out, "systemctl stop meshd.socket meshd") != c.refuses {
			t.Errorf("%+v: got %v: %s", c, err, out)
		}
	}
}
