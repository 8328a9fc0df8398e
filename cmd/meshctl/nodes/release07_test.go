package nodes

import (
	"context"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/connect"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
)

// clusterOf07 returns a cluster with one node of release 0.7. defaults is its /etc/default/meshd.
func clusterOf07(t *testing.T, defaults string) (machines, fakeCLI) {
	m := newMachines(t, "")
	m.write("default", defaults)
	m.stub("cat", `[ "$1" != /etc/default/meshd ] || set -- "$STUBS/default"; exec /bin/cat "$@"`)
	m.stub("systemctl", "echo 0")
	m.stub("dpkg", `echo "$MESHD_UPGRADE" >>"$STUBS/log"`)
	return m, newCLI(t, connect.DefaultHost, nodeOfRelease("local", "0.7.0~dev", "4"))
}

func TestCheckAndPackageRefuseRemovedFlags(t *testing.T) {
	for defaults, want := range map[string]string{
		`MESHD_FLAGS="--docker-user"`:                                        "--docker-user",
		"MESHD_FLAGS=--log-level DEBUG -docker-user=false\n":                 "--docker-user",
		"  MESHD_FLAGS='--load-balancer socket'\nOTHER=1\n":                  "ebpf-socket",
		"MESHD_FLAGS=\"--group docker \\\n  --load-balancer=packet\\\n\"\n":  "ebpf-packet",
		"MESHD_FLAGS=\"\"\nMESHD_FLAGS=\"--group a\n--docker-user\"\r\n":     "--docker-user",
		"MESHD_FLAGS=\"--docker-user\"\nMESHD_FLAGS=\"\"\n":                  "",
		"MESHD_FLAGS=\"\"\n# MESHD_FLAGS=--docker-user\n; --load-balancer\n": "",
		"MESHD_FLAGS=\"\"\nBEFORE=\"--docker-user\"\n":                       "",
		`MESHD_FLAGS="--group docker-user --balancer ebpf-socket"`:           "",
		"": "",
	} {
		m, manager := clusterOf07(t, defaults)
		out, err := m.preinstall("upgrade")
		if (err != nil) != (want != "") || !strings.Contains(out, want) {
			t.Errorf("%q: the package returned %v: %s", defaults, err, out)
		}
		err = Upgrade(t.Context(), manager, nil, UpgradeOptions{Package: m.write("new.deb", "2"), Force: true})
		if want != "" {
			wantFinding(t, err, "node local", want)
			m.want("log", "")
		} else if err != nil {
			t.Errorf("%q: %v", defaults, err)
		}
	}
}

func serviceWithVolume(name, volumeLabel string) (s swarm.Service) {
	s.Spec.Name, s.Spec.Labels = name, map[string]string{label.Volume: volumeLabel}
	s.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(1))}
	s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: name, Target: "/data"}}}
	return s
}

func TestUpgradeStopsForChangedDefaults(t *testing.T) {
	project, stateless := serviceWithVolume("project", ""), serviceWithVolume("stateless", "")
	project.Spec.TaskTemplate.ContainerSpec.Labels = map[string]string{label.Compose: "true"}
	stateless.Spec.TaskTemplate.ContainerSpec.Mounts = nil
	services := []swarm.Service{
		serviceWithVolume("queue", "shared"), serviceWithVolume("db", ""), project, stateless,
		serviceWithVolume("cache", "anywhere"), serviceWithVolume("files", "pinned"),
	}
	cluster := report.Subject{Kind: "cluster"}
	unpinned := report.OpenProblem{Subject: cluster, Check: "volumes", Reason: "volumes_left_behind"}
	unlimited := report.OpenProblem{Subject: cluster, Check: "logs", Reason: "logs_unlimited"}
	for name, c := range map[string]struct {
		problem     report.OpenProblem
		labels      map[string]string
		dataPlane   report.Check
		flags, want string
	}{
		"safe defaults":   {problem: report.OpenProblem{Subject: report.Subject{Kind: "service"}, Check: "volumes"}},
		"unpinned":        {problem: unpinned, want: "tasks of db, queue will wait"},
		"just pinned":     {problem: unpinned, labels: map[string]string{label.Volume: "pinned"}},
		"unlimited":       {problem: unlimited, want: "--log-limit off"},
		"just chosen":     {problem: unlimited, labels: map[string]string{label.LogLimit: "off"}},
		"obeyed rules":    {dataPlane: report.Check{UserChains: report.UserChains{{Called: true}}}},
		"ignored rules":   {dataPlane: report.Check{UserChains: report.UserChains{{Called: true}, {}}}, want: "node local ignores"},
		"unknown rules":   {dataPlane: report.Check{Error: "timeout"}, want: "node local may have rules"},
		"keeps firewall":  {dataPlane: report.Check{UserChains: report.UserChains{{}}}, flags: "--keep-firewall"},
		"avoids firewall": {dataPlane: report.Check{UserChains: report.UserChains{{}}}, flags: "--bypass-firewall"},
	} {
		t.Run(name, func(t *testing.T) {
			m, manager := clusterOf07(t, "MESHD_FLAGS="+c.flags)
			api := manager.api
			c.dataPlane.Node = api.nodes[0].ID
			api.services, api.spec.Labels = services, c.labels
			api.problems, api.dataPlanes.Reports = report.Problems{c.problem}, []report.Check{c.dataPlane}
			o := UpgradeOptions{Package: m.write("new.deb", "2"), Check: c.want == ""}
			err := Upgrade(t.Context(), manager, nil, o)
			m.want("log", "")
			if c.want != "" {
				wantFinding(t, err, c.want, "--force")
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

func (f *fakeSwarm) TaskList(context.Context, client.TaskListOptions) (r client.TaskListResult, _ error) {
	return r, nil
}
