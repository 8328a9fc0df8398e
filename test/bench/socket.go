package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
)

// socketCommands are the arguments of docker that benchSocket measures. They run in a directory with a Dockerfile and a file of 16 MiB.
var socketCommands = []string{"ps", "exec app sample exit 0", "logs app", "cp data app:/data", "build --quiet --no-cache ."}

// benchSocket compares the engine's commands through meshd at /var/run/docker.sock to the same at the engine's own socket.
func benchSocket(ctx context.Context, l *lab.Lab, rounds int) error {
	dir, err := os.MkdirTemp("", "meshd-bench")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	for name, content := range map[string][]byte{"data": make([]byte, 16<<20), "Dockerfile": []byte("FROM meshd/sample\nCOPY data /\n")} {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o644); err != nil {
			return err
		}
	}
	nodes, err := l.Ls(ctx)
	if err != nil {
		return err
	}
	const usual = "/var/run/docker.sock"
	docker := func(socket, command string) (milliseconds float64, err error) {
		cmd := exec.CommandContext(ctx, "env", append([]string{"-C", dir, "docker", "--host", "unix://" + socket}, strings.Fields(command)...)...)
		var complaint bytes.Buffer
		cmd.Stderr = &complaint
		began := time.Now()
		if err := l.Exec(nodes[0].Name, cmd); err != nil {
			return 0, fmt.Errorf("docker %s: %w: %s", command, err, &complaint)
		}
		return time.Since(began).Seconds() * 1000, nil
	}
	for _, command := range []string{
		"network create --driver overlay --attachable net", "run --detach --name app --network net meshd/sample",
		"service create --quiet --no-resolve-image --name web --network net --replicas 10 meshd/sample",
	} {
		if _, err := docker(usual, command); err != nil {
			return err
		}
	}
	fmt.Println("| docker | at the engine, ms | through meshd, ms | ratio (goal: 1.1) |\n|---|---|---|---|")
	for _, command := range socketCommands {
		times, sockets := map[string][]float64{}, []string{nodes[0].Engine, usual}
		for range rounds {
			slices.Reverse(sockets)
			for _, socket := range sockets {
				took, err := docker(socket, command)
				if err != nil {
					return err
				}
				times[socket] = append(times[socket], took)
			}
		}
		direct := times[nodes[0].Engine]
		fmt.Printf("| %s | %s | %s | %s |\n", strings.Fields(command)[0], cell(direct), cell(times[usual]), ratioOf(times[usual], direct))
	}
	return nil
}
