package setup

import (
	"slices"
	"strings"
	"testing"

	"github.com/meshd/meshd/meshd/host/ports"
)

func TestFlags(t *testing.T) {
	for text, want := range map[string]ports.Ports{
		"":                                           ports.Default(),
		"# MESHD_FLAGS=\"--beside-swarm\"\n":         ports.Default(),
		`MESHD_FLAGS="--beside-swarm"`:               ports.BesideSwarm(),
		`MESHD_FLAGS="-beside-swarm=true"`:           ports.BesideSwarm(),
		`MESHD_FLAGS="--beside-swarm=false"`:         ports.Default(),
		"MESHD_FLAGS=--beside-swarm\nMESHD_FLAGS=\n": ports.Default(),
		`MESHD_FLAGS='--gossip-port 7000 --beside-swarm --wireguard-port=51900'`:   {Control: 2378, Gossip: 7000, DataPath: 4788, WireGuard: 51900, Given: ports.Given{Gossip: true, WireGuard: true}},
		`MESHD_FLAGS="--log-level DEBUG --data-path-port 5000 --publish-on eth1" `: {Control: 2377, Gossip: 7946, DataPath: 5000, WireGuard: 51820, Given: ports.Given{DataPath: true}},
	} {
		if got := parseFlags([]byte(text)).Ports(); got != want {
			t.Errorf("%s: ports %+v, want %+v", text, got, want)
		}
	}
}

func TestBesideSwarmKeepsOtherFlags(t *testing.T) {
	for before, want := range map[string]string{
		"":                          "MESHD_FLAGS=\"--beside-swarm\"\n",
		"# x":                       "# x\nMESHD_FLAGS=\"--beside-swarm\"\n",
		"# x\nMESHD_FLAGS=\"\"\n":   "# x\nMESHD_FLAGS=\"--beside-swarm\"\n",
		"MESHD_FLAGS=\nOTHER=1\n":   "MESHD_FLAGS=\"--beside-swarm\"\nOTHER=1\n",
		"MESHD_FLAGS='--group x'\n": "MESHD_FLAGS=\"--group x --beside-swarm\"\n",
		"MESHD_FLAGS=1\nMESHD_FLAGS=\"--host tcp://[::1]:1\"": "MESHD_FLAGS=1\nMESHD_FLAGS=\"--host tcp://[::1]:1 --beside-swarm\"",
	} {
		s, err := besideSwarm([]byte(before))
		if err != nil || s.Files[0].Content != want {
			t.Errorf("%q became %+v (%v), want %q", before, s.Files, err, want)
		}
	}
	for _, odd := range []string{"MESHD_FLAGS=\"--group x \\\n--publish-on eth1\"\n", `MESHD_FLAGS="--group 'a b'"`} {
		if s, err := besideSwarm([]byte(odd)); err == nil || !strings.Contains(err.Error(), "by hand") {
			t.Errorf("%q became %+v, %v", odd, s.Files, err)
		}
	}
}

// TestPlanBesideSwarm checks the plan at each stage of a machine's migration from a Docker swarm.
func TestPlanBesideSwarm(t *testing.T) {
	m := ready()
	m.DockerSwarm, m.Running, m.Firewall = true, nil, UFW
	o := Options{BesideSwarm: true}
	plan := func(o Options) (ran []string) {
		t.Helper()
		steps, err := Plan(m, o)
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range steps {
			for _, f := range s.Files {
				ran = append(ran, f.Path)
				m.FlagsFile = []byte(f.Content)
			}
			for _, args := range s.Run {
				ran = append(ran, strings.Join(args, " "))
			}
		}
		return ran
	}
	want := []string{flagsFile, "systemctl try-restart meshd.service",
		"systemctl enable --now meshd.socket meshd.service meshd-shutdown.service"}
	if got := plan(o); !slices.Equal(got, want) {
		t.Errorf("ran %q, want %q", got, want)
	}
	if steps, _ := Plan(m, Options{DockerSocket: true}); slices.ContainsFunc(steps, OnlyDockerSocket) {
		t.Error("the engine would restart and stop the tasks of the Docker swarm")
	}
	m.Member, m.Running = true, units
	for _, again := range []Options{o, {}} {
		if got := plan(again); len(got) > 0 {
			t.Errorf("a second setup ran %q", got)
		}
	}
	m.DockerSwarm, m.LiveRestore = false, false
	if got := plan(Options{}); !slices.Equal(got, []string{engineOptions, "systemctl reload docker.service"}) {
		t.Errorf("after the Docker swarm, setup ran %q", got)
	}
	m.FlagsFile = nil
	if _, err := Plan(m, o); err == nil || !strings.Contains(err.Error(), "other ports") {
		t.Errorf("a member of a swarm would change its ports: %v", err)
	}
}
