package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/moby/moby/client"
	"golang.org/x/sync/errgroup"
)

// routed returns the flags that give a service the host name NAME.test.
func routed(name string) string { return " -l mesh.http.tls=off -l mesh.http.host=" + name + ".test" }

// request keeps some requests in progress until ctx ends, and returns how many were answered in a second.
func (b *sleepBench) request(ctx context.Context, clients int, service, path string) (float64, error) {
	var group errgroup.Group
	var answered atomic.Int64
	began := time.Now()
	for range clients {
		group.Go(func() error {
			conn, err := b.dial(b.entry(80), limit)
			if err != nil {
				return err
			}
			defer conn.Close()
			for in := bufio.NewReader(conn); ctx.Err() == nil; answered.Add(1) {
				fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: %s.test\r\n\r\n", path, service)
				resp, err := http.ReadResponse(in, nil)
				if err != nil {
					return err
				}
				if err := resp.Body.Close(); err != nil || resp.StatusCode != http.StatusOK {
					return errors.Join(err, fmt.Errorf("%s responds with %s", service, resp.Status))
				}
			}
			return nil
		})
	}
	err := group.Wait()
	return float64(answered.Load()) / time.Since(began).Seconds(), err
}

func (b *sleepBench) awaitRoute(ctx context.Context, service string) {
	s := sleeper{name: service, request: "GET / HTTP/1.0\r\nHost: " + service + ".test\r\n\r\n", response: "200 OK"}
	b.await(ctx, func() { b.step(func() error { return b.ask(s, b.entry(80), time.Second) }) })
}

// loadSteps has at most three rounds, because timers decide the result.
func (b *sleepBench) loadSteps(ctx context.Context) {
	for round := range min(b.rounds, 3) {
		name := fmt.Sprint("step", round)
		b.create(ctx, name, "-l mesh.scale=1..10 -l mesh.scale.target=requests:5"+routed(name), benchImage)
		b.awaitRoute(ctx, name)
		b.note("tenfold load until all ten tasks are ordered, s", withLabels, func() (float64, error) { return b.loadStep(ctx, name) })
		b.meshctl(ctx, "service", "rm", name)
	}
}

func (b *sleepBench) loadStep(ctx context.Context, service string) (float64, error) {
	ctx, stop := context.WithCancel(ctx)
	group, ctx := errgroup.WithContext(ctx)
	add := func(clients int) {
		group.Go(func() error { _, err := b.request(ctx, clients, service, "/slow?for=200ms"); return err })
	}
	add(5)
	time.Sleep(settle)
	began := time.Now()
	add(45)
	err := waitEvery(ctx, relaxed, func(ctx context.Context) (bool, error) {
		tasks, err := b.api.TaskList(ctx, client.TaskListOptions{Filters: client.Filters{}.Add("service", service)})
		return len(tasks.Items) >= 10, err
	})
	took := time.Since(began)
	stop()
	return took.Seconds(), errors.Join(err, group.Wait())
}

// awake compares services that differ only in their labels.
func (b *sleepBench) awake(ctx context.Context) {
	type variant struct {
		column, name, flags string
		port                int
	}
	variants := []variant{
		{withoutLabels, "plain", "", 8003},
		{withLabels, "labeled", "-l mesh.idle=1h -l mesh.scale=1..2 -l mesh.scale.target=connections:100000", 8004},
	}
	for _, v := range variants {
		b.create(ctx, v.name, strings.ReplaceAll(v.flags, "connections", "requests")+routed(v.name), benchImage)
		b.create(ctx, v.name+"-tcp", fmt.Sprintf("%s -p %d:7000", v.flags, v.port), benchImage, "sample", "bench-serve", "-listen", ":7000")
		b.awaitRoute(ctx, v.name)
	}
	b.duration = time.Second / 2
	for range b.rounds {
		for _, m := range b.modes {
			for _, v := range variants {
				b.note("awake, published port, "+m.unit, v.column, func() (float64, error) {
					return b.once(b.entry(v.port), m)
				})
			}
		}
		for _, v := range variants {
			b.note("awake, host name, requests/s", v.column, func() (float64, error) {
				ctx, cancel := context.WithTimeout(ctx, b.duration)
				defer cancel()
				return b.request(ctx, 16, v.name, "/healthz")
			})
		}
		slices.Reverse(variants)
	}
	b.meshctl(ctx, "service", "rm", "plain", "plain-tcp", "labeled", "labeled-tcp")
}
