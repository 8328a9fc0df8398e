package setup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/overlay"
)

// ErrNoSystemd is returned on a machine without systemd, where the administrator has to set up the services.
var ErrNoSystemd = errors.New("this machine does not run systemd: start meshd as other services here, and see \"meshctl doctor\" for the rest")

// MemberFile exists while meshd is in a swarm.
const MemberFile = "/var/lib/meshd/membership.json"

// Inspect returns the state of this machine and the doctor's findings. It omits findings that Plan fixes with the same options.
func Inspect(ctx context.Context, o Options) (Machine, []doctor.Finding, error) {
	var m Machine
	if _, err := os.Stat("/run/systemd/system"); err != nil {
		return m, nil, ErrNoSystemd
	}
	var err error
	if m.EngineOptions, err = os.ReadFile(engineOptions); err != nil && !errors.Is(err, os.ErrNotExist) {
		return m, nil, err
	}
	for _, u := range units {
		// The commands fail unless the unit is enabled and active, respectively.
		if run(ctx, "systemctl", "is-enabled", "-q", u) == nil && run(ctx, "systemctl", "is-active", "-q", u) == nil {
			m.Running = append(m.Running, u)
		}
	}
	if m.EngineUnit, err = output(ctx, "systemctl", "show", "-p", "ExecStart", "docker.service"); err != nil {
		return m, nil, err
	}
	pid, _ := output(ctx, "systemctl", "show", "--value", "-p", "MainPID", "docker.service")
	args, _ := os.ReadFile("/proc/" + strings.TrimSpace(pid) + "/cmdline") // the doctor reports an engine that does not run
	m.EngineArgs = strings.ReplaceAll(string(args), "\x00", " ")
	m.MovedSocket = engineSocket() == EngineSocket
	m.SocketUnit = run(ctx, "systemctl", "cat", "meshd-docker.socket", "meshd-docker.service") == nil
	if m.Meshd, err = program(); err != nil {
		return m, nil, err
	}
	if err := m.inspectFirewall(ctx); err != nil {
		return m, nil, err
	}
	if m.Applied, err = (Setup{Record: DefaultRecord}).read(); err != nil {
		return m, nil, err
	}
	m.OpensPorts = overlay.OpensNodePorts()
	if m.FlagsFile, err = readFlagsFile(); err != nil {
		return m, nil, err
	}
	_, err = os.Stat(MemberFile)
	m.Member = err == nil
	m.DockerSwarm, _ = doctor.InOwnSwarm(ctx, engineSocket())  // the doctor reports an unreachable engine
	m.SocketUsers, _ = doctor.SocketUsers(ctx, engineSocket()) // likewise
	flags := m.flags(o)
	c := doctor.Config{Engine: engineSocket(), BesideSwarm: flags.BesideSwarm(), Ports: flags.Ports(), Free: run(ctx, "systemctl", "is-active", "-q", "meshd.service") != nil}
	var left []doctor.Finding
	m.LiveRestore, c.Installing = m.DockerSwarm || m.hasOtherOptions() || m.startsWithLiveRestore(), true
	for _, f := range doctor.Machine(ctx, c) {
		if f.Check == doctor.LiveRestore && f.Level == doctor.Problem {
			m.LiveRestore = false
			continue
		}
		if f.Check == doctor.Firewall && f.Level == doctor.Problem && m.FirewalldOptions != nil {
			m.OwnedFirewall = true
			continue
		}
		left = append(left, f)
	}
	return m, left, nil
}

// engineSocket returns the path of the engine's socket.
func engineSocket() string {
	if _, err := os.Stat(socketDropIn); err == nil {
		return EngineSocket
	}
	return "/var/run/docker.sock"
}

// program returns the path of the meshd executable, whether installed by the package or by hand.
func program() (string, error) {
	for _, path := range []string{"/usr/bin/meshd", "/usr/local/bin/meshd"} {
		if _, err := os.Stat(path); err == nil {
			return path, nil
		}
	}
	return "", errors.New("meshd is not installed: install its package first")
}

func exists(program string) bool {
	_, err := exec.LookPath(program)
	return err == nil
}

func command(ctx context.Context, args ...string) *exec.Cmd {
	c := exec.CommandContext(ctx, args[0], args[1:]...)
	c.Env = append(os.Environ(), "LC_ALL=C")
	return c
}

// run runs a command. Its error contains what the command printed.
func run(ctx context.Context, args ...string) error {
	_, err := output(ctx, args...)
	return err
}

func output(ctx context.Context, args ...string) (string, error) {
	text, err := command(ctx, args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(text)))
	}
	return string(text), nil
}
