package lab

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"
)

// Daemons of a node, for Signal.
const (
	Meshd  = "meshd"
	Engine = "dockerd"
	// containerd runs as a separate service, as on real nodes. If the engine starts it, it ends
	// with the engine, and has to start within 15 s even on a slow machine.
	containerd = "containerd"
)

// startDaemons starts meshd, if the lab uses it, and containerd. The engine starts after
// containerd answers. It looks for the socket of meshd's plugin, so meshd starts first.
func (l *Lab) startDaemons(ctx context.Context, r record, n nodeRecord) error {
	below, err := containerdCommand(r.Name, n.Name)
	if err != nil {
		return err
	}
	engine, err := engineCommand(r, n)
	if err != nil {
		return err
	}
	weighContainers(r.Name)
	group, ctx := errgroup.WithContext(ctx)
	if !r.EngineSwarm || r.Beside {
		if err := l.startDaemon(ctx, n.Name, Meshd, meshdCommand(r, n)); err != nil {
			return err
		}
		group.Go(func() error { return l.waitDaemon(ctx, n.Name, Meshd, meshdSocket(l.name, n.Name), ping) })
	}
	group.Go(func() error {
		if err := l.startDaemon(ctx, n.Name, containerd, below); err != nil {
			return err
		}
		if err := l.waitDaemon(ctx, n.Name, containerd, containerdSocket(l.name, n.Name), connect); err != nil {
			return err
		}
		if err := l.startDaemon(ctx, n.Name, Engine, engine); err != nil {
			return err
		}
		return l.waitDaemon(ctx, n.Name, Engine, engineSocket(l.name, n.Name), ping)
	})
	return group.Wait()
}

// timerSlack is meshd's timer slack, as in meshd.service.
const timerSlack = time.Millisecond

func (l *Lab) startDaemon(ctx context.Context, node, daemon string, argv []string) error {
	start := request{Op: "start", Name: daemon, Argv: argv, Env: daemonEnv(), Log: l.logPath(node, daemon)}
	if daemon == Meshd {
		start.TimerSlack = timerSlack
	}
	_, err := callInit(ctx, l.name, node, start)
	return err
}

// waitDaemon waits until a daemon answers on its socket, or until it has ended.
func (l *Lab) waitDaemon(ctx context.Context, node, daemon string, socket string, try func(ctx context.Context, socket string) error) error {
	began, ended := time.Now(), false
	err := poll(ctx, func() error {
		answer, err := callInit(ctx, l.name, node, request{Op: "status"})
		if ended = err == nil && answer.Running[daemon] == 0; ended {
			return nil
		}
		return try(ctx, socket)
	})
	if ended {
		return fmt.Errorf("%s: %s exited; last log lines:\n%s", node, daemon, tail(l.logPath(node, daemon)))
	}
	if err != nil {
		return fmt.Errorf("%s: %s does not respond: %w\n%s", node, daemon, err, tail(l.logPath(node, daemon)))
	}
	l.logf("%s: %s up (%.1fs)", node, daemon, time.Since(began).Seconds())
	return nil
}

func connect(ctx context.Context, socket string) error {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", socket)
	if err != nil {
		return err
	}
	return conn.Close()
}

func meshdCommand(r record, n nodeRecord) []string {
	command := []string{
		cmp.Or(n.Meshd, r.Meshd),
		"--socket", meshdSocket(r.Name, n.Name),
		"--engine", "unix://" + engineSocket(r.Name, n.Name),
		"--state-dir", filepath.Join(stateDir(r.Name, n.Name), "meshd"),
	}
	if r.Beside {
		command = append(command, "--beside-swarm")
	}
	return command
}

// containerdCommand returns the command for containerd. It does not use the machine's own
// config.toml.
func containerdCommand(lab, node string) ([]string, error) {
	program, err := exec.LookPath(containerd)
	if err != nil {
		return nil, fmt.Errorf("no containerd for the Docker Engine on this machine (make setup installs both): %w", err)
	}
	config := filepath.Join(runDir(lab, node), "containerd.toml")
	settings := fmt.Sprintf("version = 2\nroot = %q\nstate = \"/run/containerd\"\ndisabled_plugins = [\"io.containerd.grpc.v1.cri\"]\n\n[grpc]\naddress = %q\n",
		filepath.Join(stateDir(lab, node), containerd), containerdSocket(lab, node))
	if err := os.WriteFile(config, []byte(settings), 0o644); err != nil {
		return nil, err
	}
	return []string{program, "--config", config}, nil
}

// engineCommand returns the command for the engine. By default, the engine has no bridge and no
// packet filter, because meshd manages the containers' networks. live-restore is enabled as on
// real nodes. The machine's own daemon.json is not used.
func engineCommand(r record, n nodeRecord) ([]string, error) {
	lab, node := r.Name, n.Name
	dockerd, err := exec.LookPath("dockerd")
	if err != nil {
		return nil, fmt.Errorf("no Docker Engine on this machine (make setup installs it): %w", err)
	}
	config := filepath.Join(runDir(lab, node), "docker.json")
	// Engine 29 starts containers in a time namespace, which runc of Debian 12 does not support.
	// Earlier engines ignore the feature.
	features := `"time-namespaces": false`
	copies := onOverlayfs(stateDir(lab, node))
	if copies {
		n.ContainerdStore = new(false)
	}
	if n.ContainerdStore != nil {
		features += fmt.Sprintf(`, "containerd-snapshotter": %t`, *n.ContainerdStore)
	}
	if err := os.WriteFile(config, []byte(`{"features": {`+features+"}}\n"), 0o644); err != nil {
		return nil, err
	}
	command := []string{
		dockerd,
		"--config-file", config,
		"--host", "unix://" + engineSocket(lab, node),
		"--containerd", containerdSocket(lab, node),
		"--data-root", filepath.Join(stateDir(lab, node), "docker"),
		"--exec-root", "/run/docker",
		"--pidfile", "/run/docker.pid",
		"--cgroup-parent", cgroupParent(lab, node),
		"--exec-opt", "native.cgroupdriver=cgroupfs",
	}
	if !r.Internet {
		command = append(command, "--dns", "0.0.0.0") // no server; without any in resolv.conf, the engine would use public ones
	}
	if copies {
		command = append(command, "--storage-driver", "vfs")
	}
	for _, subnet := range r.addresses(hubHost) {
		command = append(command, "--insecure-registry", subnet.Masked().String()) // allows a registry on the lab's bridge
	}
	if !r.EngineSwarm {
		command = append(command, "--live-restore")
	}
	if !r.EngineBridge {
		command = append(command, "--bridge=none", "--iptables=false", "--ip6tables=false", "--userland-proxy=false")
	}
	return command, nil
}
