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
	wakeRow              = "first response, against docker start, ms: "
	wakePort             = 8001
	bareSubnet, bareAddr = "172.29.0.0/24", "172.29.0.2"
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
	b.on(ctx, taskNode, "docker", "network", "create", "--subnet="+bareSubnet, bareBridge)
	b.wake(ctx, sleeper{"sample", 8080, "GET /healthz HTTP/1.0\r\n\r\n", "200 OK", []string{benchImage}})
	b.wake(ctx, sleeper{"PostgreSQL", 5432, postgresQuery, "SELECT 1",
		[]string{"--env=PGDATA=/var/lib/postgresql/data", "--entrypoint=sh", "postgres:18", "-c", postgres}})
}

// wake compares a call to the published port of a sleeping service with calls to a container that the engine starts on a bridge. Those
// come from its own node, because a lab's engines publish no ports.
func (b *sleepBench) wake(ctx context.Context, s sleeper) {
	args := func(volume string) []string {
		if s.request != postgresQuery {
			return s.args
		}
		return append([]string{"--mount=dst=/var/lib/postgresql,src=" + volume}, s.args...)
	}
	b.create(ctx, "sleeper", fmt.Sprintf("-l mesh.idle=1s -p %d:%d", wakePort, s.port), args("sleeper")...)
	defer b.meshctl(ctx, "service", "rm", "sleeper")
	b.on(ctx, taskNode, slices.Concat([]string{"docker", "create", "--name=bare", "--network=" + bareBridge, "--ip=" + bareAddr}, args("bare"))...)
	defer b.on(ctx, taskNode, "docker", "rm", "bare")
	b.step(func() error { _, err := b.startBare(ctx, s); return err }) // creates the database
	for range b.rounds {
		b.awaitSleep(ctx, 1)
		time.Sleep(time.Second) // the node still protects the task from prunes
		b.note(wakeRow+s.name, withoutLabels, func() (float64, error) { return b.startBare(ctx, s) })
		b.note(wakeRow+s.name, withLabels, func() (float64, error) {
			began := time.Now()
			err := b.ask(s, b.entry(wakePort), limit)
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
	direct := way{node: taskNode, target: at(bareAddr, s.port)}
	began := time.Now()
	if _, err := engine.ContainerStart(ctx, "bare", client.ContainerStartOptions{}); err != nil {
		return 0, err
	}
	if err := waitEvery(ctx, poll, func(context.Context) (bool, error) { return b.ask(s, direct, precise) == nil, nil }); err != nil {
		return 0, err
	}
	took := time.Since(began)
	_, err = engine.ContainerStop(ctx, "bare", client.ContainerStopOptions{})
	return 1000 * took.Seconds(), err
}

// entry returns the way to a port of taskNode from outside of the cluster.
func (b *sleepBench) entry(port int) way {
	return way{node: lab.Client, target: at(b.address[taskNode], port)}
}

func (b *sleepBench) dial(w way, timeout time.Duration) (conn net.Conn, err error) {
	err = lab.InNetns(b.lab.Name()+"-"+w.node, func() error {
		if conn, err = net.DialTimeout("tcp", w.target, timeout); err != nil {
			return err
		}
		return conn.SetDeadline(time.Now().Add(limit))
	})
	return conn, err
}

func (b *sleepBench) ask(s sleeper, w way, dialTimeout time.Duration) error {
	conn, err := b.dial(w, dialTimeout)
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
