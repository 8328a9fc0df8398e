package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/lab"
)

const (
	wakeRow            = "first response, against docker start, ms: "
	wakePort, barePort = 8001, 8002
	// postgresQuery has the messages that log in, send a query and log out.
	postgresQuery = "\x00\x00\x00\x17\x00\x03\x00\x00user\x00postgres\x00\x00" + "Q\x00\x00\x00\x0dSELECT 1\x00" + "X\x00\x00\x00\x04"
)

// sleeper is a server. args are the same for a service and for a container.
type sleeper struct {
	name              string
	port              int
	request, response string
	args              []string
}

func (b *sleepBench) wakes(ctx context.Context) {
	b.on(ctx, taskNode, "docker", "load", "--input=build/guestbook/bases.tar")
	b.on(ctx, taskNode, "docker", "network", "create", bareBridge)
	b.wake(ctx, sleeper{"sample", 8080, "GET /healthz HTTP/1.0\r\n\r\n", "200 OK", []string{benchImage}})
	b.wake(ctx, sleeper{"PostgreSQL", 5432, postgresQuery, "SELECT 1",
		[]string{"--env=PGDATA=/var/lib/postgresql/data", "--entrypoint=sh", "postgres:18", "-c", postgres}})
}

// wake compares one call to a sleeping service with calls to a container that the engine starts. Both have a published port.
func (b *sleepBench) wake(ctx context.Context, s sleeper) {
	args := func(volume string, port int) []string {
		own := []string{fmt.Sprintf("--publish=%d:%d", port, s.port)}
		if s.request == postgresQuery {
			own = append(own, "--mount=dst=/var/lib/postgresql,src="+volume)
		}
		return append(own, s.args...)
	}
	b.create(ctx, "sleeper", "--label=mesh.idle=1s", args("sleeper", wakePort)...)
	defer b.meshctl(ctx, "service", "rm", "sleeper")
	b.on(ctx, taskNode, slices.Concat([]string{"docker", "create", "--name=bare", "--network=" + bareBridge}, args("bare", barePort))...)
	defer b.on(ctx, taskNode, "docker", "rm", "bare")
	b.step(func() error { _, err := b.startBare(ctx, s); return err }) // creates the database
	for range b.rounds {
		b.awaitSleep(ctx, 1)
		time.Sleep(time.Second) // the node still protects the task from prunes
		b.note(wakeRow+s.name, withoutLabels, func() (float64, error) { return b.startBare(ctx, s) })
		b.note(wakeRow+s.name, withLabels, func() (float64, error) {
			began := time.Now()
			err := b.ask(s, wakePort, limit)
			return 1000 * time.Since(began).Seconds(), err
		})
	}
}

// startBare returns the milliseconds until the container responds, and stops it again.
func (b *sleepBench) startBare(ctx context.Context, s sleeper) (float64, error) {
	engine, err := b.lab.EngineClient(taskNode)
	if err != nil {
		return 0, err
	}
	defer engine.Close()
	began := time.Now()
	if _, err := engine.ContainerStart(ctx, "bare", client.ContainerStartOptions{}); err != nil {
		return 0, err
	}
	if err := waitEvery(ctx, poll, func(context.Context) (bool, error) { return b.ask(s, barePort, precise) == nil, nil }); err != nil {
		return 0, err
	}
	took := time.Since(began)
	_, err = engine.ContainerStop(ctx, "bare", client.ContainerStopOptions{})
	return 1000 * took.Seconds(), err
}

// dial connects to taskNode from outside of the cluster.
func (b *sleepBench) dial(port int, timeout time.Duration) (conn net.Conn, err error) {
	err = lab.InNetns(b.lab.Name()+"-"+lab.Client, func() error {
		if conn, err = net.DialTimeout("tcp", at(b.address[taskNode], port), timeout); err != nil {
			return err
		}
		return conn.SetDeadline(time.Now().Add(limit))
	})
	return conn, err
}

func (b *sleepBench) ask(s sleeper, port int, dialTimeout time.Duration) error {
	conn, err := b.dial(port, dialTimeout)
	if err != nil {
		return err
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, s.request); err != nil {
		return err
	}
	got, err := io.ReadAll(conn)
	if err == nil && !bytes.Contains(got, []byte(s.response)) {
		return fmt.Errorf("%s responds with %q", s.name, got)
	}
	return err
}
