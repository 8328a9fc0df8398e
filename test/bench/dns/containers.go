package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/bench/rig"
)

const (
	node  = "node1"
	image = "meshd/sample:latest"
	// clients is the number of clients in a container.
	clients = "8"
	// limit is the time limit for commands that wait for containers.
	limit = 2 * time.Minute
)

// inContainers measures from two containers on the same node. A task sends its queries to
// meshd, and a container on a bridge network of the same engine sends them to Docker's resolver.
func inContainers(ctx context.Context, o options) (err error) {
	labs := rig.Rig{Image: o.image}
	defer func() { err = errors.Join(err, labs.Close(ctx)) }()
	l, err := labs.Up(ctx, rig.Options{Lab: lab.Options{Name: "benchdns", Nodes: 1, Meshd: o.meshd}})
	if err != nil {
		return err
	}
	nodes, err := l.Ls(ctx)
	if err != nil {
		return err
	}
	swarm, engine := client(ctx, nodes[0].Socket), client(ctx, nodes[0].Engine)
	for _, step := range [][]string{
		{"network", "create", "--driver", "overlay", "front"},
		{"service", "create", "-q", "--no-resolve-image", "--detach=false", "--name", "web", "--network", "front", image},
	} {
		if _, err := swarm(step...); err != nil {
			return err
		}
	}
	for _, step := range [][]string{
		{"network", "create", "--driver", "bridge", "plain"},
		{"run", "-d", "--network", "plain", "--name", "web", "--pull", "never", image},
	} {
		if _, err := engine(step...); err != nil {
			return err
		}
	}
	task, err := engine("ps", "-q", "--filter", "label=com.docker.swarm.service.name=web")
	if err != nil {
		return err
	}
	asked := filepath.Join(o.dir, "web")
	if err := queries(asked, []string{"web"}); err != nil {
		return err
	}
	var contenders []*contender
	for _, c := range []struct{ name, container, daemon string }{
		{"meshd", task, "meshd"}, {"Docker's embedded resolver", "web", "dockerd"},
	} {
		daemons, err := l.Processes(node, c.daemon)
		if err != nil {
			return err
		}
		resolver := daemons[0]
		pid, err := engine("inspect", "--format", "{{.State.Pid}}", c.container)
		if err != nil {
			return err
		}
		ask := func(seconds int) (float64, error) {
			out, err := engine("exec", c.container, "sample", "bench-client", "-mode", "lookup", "-streams", clients, "-for", fmt.Sprintf("%ds", seconds), "web")
			if err != nil {
				return 0, err
			}
			return strconv.ParseFloat(out, 64)
		}
		contenders = append(contenders, &contender{name: c.name, pid: resolver, ask: ask, dnsperf: func(args ...string) ([]byte, error) {
			var out bytes.Buffer
			cmd := exec.CommandContext(ctx, "nsenter", append([]string{"--net=/proc/" + pid + "/ns/net", o.dnsperf, "-s", "127.0.0.11"}, args...)...)
			cmd.Stdout, cmd.Stderr = &out, &out
			err := l.Exec(node, cmd)
			return out.Bytes(), err
		}})
	}
	fmt.Println()
	fmt.Println("From inside of a container, with " + clients + " clients that wait for each answer:")
	return measure(o, asked, contenders)
}

// client returns a function that runs the docker CLI with the given socket.
func client(ctx context.Context, socket string) func(args ...string) (string, error) {
	return func(args ...string) (string, error) {
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		cmd := exec.CommandContext(ctx, "docker", append([]string{"-H", "unix://" + strings.TrimPrefix(socket, "unix://")}, args...)...)
		var out, errs bytes.Buffer
		cmd.Stdout, cmd.Stderr = &out, &errs
		if err := cmd.Run(); err != nil {
			return "", fmt.Errorf("docker %s: %w\n%s", strings.Join(args, " "), err, errs.Bytes())
		}
		return strings.TrimSpace(out.String()), nil
	}
}
