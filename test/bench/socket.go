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
	"github.com/meshd/meshd/test/bench/table"
)

// socketCommands are the arguments of docker that benchSocket measures. They run in a directory with a Dockerfile and a file of 16 MiB.
var socketCommands = []string{"ps", "exec app sample exit 0", "logs app", "cp data app:/data", "build --quiet --no-cache ."}

const (
	// clientSocket is where clients find meshd on a node.
	clientSocket = "/var/run/docker.sock"
	// socketRow begins the name of each row.
	socketRow = "docker "
)

// benchSocket compares the engine's commands through meshd to the same at the engine's own socket. With a base, the builds take turns,
// and it fails if this one has worse ratios.
func benchSocket(ctx context.Context, b *netBench) error {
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
	clients := []*socketClient{{build: ourName, lab: b.lab, dir: dir}}
	if b.base != nil {
		clients = append(clients, &socketClient{build: baseName, lab: b.base.lab, dir: dir})
	}
	for _, c := range clients {
		if err := c.prepare(ctx); err != nil {
			return err
		}
	}
	times, builds := table.New("at the engine, ms", "through meshd, ms"), table.New(baseName, ourName)
	for _, command := range socketCommands {
		row := socketRow + strings.Fields(command)[0]
		for range b.rounds {
			for _, c := range clients {
				direct, through, err := c.compare(ctx, command)
				if err != nil {
					return err
				}
				builds.Add(row, c.build, through/direct)
				if c.build == ourName {
					times.Add(row, times.Columns[0], direct)
					times.Add(row, times.Columns[1], through)
				}
			}
			slices.Reverse(clients)
		}
	}
	times.Print(os.Stdout, goalOf)
	return builds.CompareBuilds(os.Stdout)
}

// socketClient runs the docker command on the node of a lab.
type socketClient struct {
	build, dir string
	lab        *lab.Lab
	node       string
	// sockets has that of the engine and that of meshd, in the order of the next round.
	sockets []string
	engine  string
}

// prepare gives the node eleven containers.
func (c *socketClient) prepare(ctx context.Context) error {
	nodes, err := c.lab.Ls(ctx)
	if err != nil {
		return err
	}
	c.node, c.engine, c.sockets = nodes[0].Name, nodes[0].Engine, []string{nodes[0].Engine, clientSocket}
	for _, command := range []string{
		"network create --driver overlay --attachable net", "run --detach --name app --network net meshd/sample",
		"service create --quiet --no-resolve-image --name web --network net --replicas 10 meshd/sample",
	} {
		if _, err := c.docker(ctx, clientSocket, command); err != nil {
			return err
		}
	}
	return nil
}

// compare returns the milliseconds that a command takes at the engine and through meshd.
func (c *socketClient) compare(ctx context.Context, command string) (direct, through float64, err error) {
	took := map[string]float64{}
	for _, socket := range c.sockets {
		took[socket], err = c.docker(ctx, socket, command)
		if err != nil {
			return 0, 0, err
		}
	}
	slices.Reverse(c.sockets)
	return took[c.engine], took[clientSocket], nil
}

func (c *socketClient) docker(ctx context.Context, socket, command string) (milliseconds float64, err error) {
	args := append([]string{"-C", c.dir, "docker", "--host", "unix://" + socket}, strings.Fields(command)...)
	cmd := exec.CommandContext(ctx, "env", args...)
	var complaint bytes.Buffer
	cmd.Stderr = &complaint
	began := time.Now()
	if err := c.lab.Exec(c.node, cmd); err != nil {
		return 0, fmt.Errorf("docker %s: %w: %s", command, err, &complaint)
	}
	return time.Since(began).Seconds() * 1000, nil
}
