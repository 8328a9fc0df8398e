// Command http compares the HTTP proxy with other proxies on the same machine, in front of the same backend. Each proxy has one processor for
// itself, and clients and backend share another one. The measurements alternate, and the results are medians.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/dashboard"
	"github.com/meshd/meshd/test/bench/rig"
	"github.com/meshd/meshd/test/bench/stats"
	"github.com/meshd/meshd/test/bench/table"
)

func main() { rig.Main(run) }

func run(ctx context.Context) error {
	rounds := flag.Int("rounds", 5, "number of measurements per figure")
	seconds := flag.Int("seconds", 3, "duration of each measurement")
	meshd := flag.String("meshd-http", "bin/meshd-http", "path of the proxy to measure")
	base := flag.String("base", "", "path of another build of it to compare with, except in calls")
	tools := flag.String("tools", "build/bench", "directory of the other proxies")
	only := flag.String("run", "", "measure only figures whose names match this `pattern`")
	rivals := flag.String("rivals", "", "compare only with proxies whose names match this `pattern`")
	flag.Parse()
	if os.Getenv(isolated) == "" {
		return isolate()
	}
	compared, err := regexp.Compile(*rivals)
	if err != nil {
		return err
	}
	wanted, err := regexp.Compile(*only)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "bench-http-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	backend, err := startBackend()
	if err != nil {
		return err
	}
	if err := redirectCalls(backend); err != nil {
		return err
	}
	if _, _, err := dashboard.OwnCertificate(filepath.Join(dir, "cert.pem")); err != nil {
		return err
	}
	all, err := start(ctx, dir, programs{*meshd, *base, *tools, compared}, backend)
	defer func() {
		for _, c := range all {
			c.stop()
		}
	}()
	if err != nil {
		return err
	}
	return measure(ctx, all, wanted, *rounds, *seconds)
}

// startBackend serves short answers, one of a megabyte at /large, and a gRPC method.
func startBackend() (addr string, err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	large := []byte(strings.Repeat("x", 1<<20))
	mux := http.NewServeMux()
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("ok\n")) })
	mux.HandleFunc("/large", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(large) })
	mux.HandleFunc(method, echo)
	s := &http.Server{Handler: mux, Protocols: new(http.Protocols), HTTP2: &http.HTTP2Config{MaxReadFrameSize: 16 << 10}} // as in grpc-go
	s.Protocols.SetHTTP1(true)
	s.Protocols.SetUnencryptedHTTP2(true)
	go func() { _ = s.Serve(l) }()
	return l.Addr().String(), nil
}

// figure is a kind of load.
type figure struct {
	name string
	run  func(ctx context.Context, c *contender, seconds int) (requests float64, err error)
}

func figures() []figure {
	return []figure{
		{"short answers, kept connections", func(ctx context.Context, c *contender, s int) (float64, error) {
			return wrk(ctx, s, "http://"+c.http+"/")
		}},
		{"the same with TLS", func(ctx context.Context, c *contender, s int) (float64, error) {
			return wrk(ctx, s, "https://"+c.https+"/")
		}},
		{"the same with HTTP/2", func(ctx context.Context, c *contender, s int) (float64, error) {
			return h2load(ctx, s, "https://"+c.https+"/")
		}},
		{"new connections with TLS", func(ctx context.Context, c *contender, s int) (float64, error) {
			return wrk(ctx, s, "-H", "Connection: close", "https://"+c.https+"/")
		}},
		{"POSTs, kept connections", func(ctx context.Context, c *contender, s int) (float64, error) {
			return post(ctx, s, "http://"+c.http+"/")
		}},
		{"POSTs, new connections", func(ctx context.Context, c *contender, s int) (float64, error) {
			return post(ctx, s, "-H", "Connection: close", "http://"+c.http+"/")
		}},
		{"answers of 1 MB", func(ctx context.Context, c *contender, s int) (float64, error) {
			return wrk(ctx, s, "http://"+c.http+"/large")
		}},
		{calls + "HTTP/1", func(ctx context.Context, c *contender, s int) (float64, error) {
			return wrk(ctx, s, "http://"+c.call1+"/")
		}},
		{calls + "POSTs", func(ctx context.Context, c *contender, s int) (float64, error) {
			return post(ctx, s, "http://"+c.call1+"/")
		}},
		{calls + "HTTP/2", func(ctx context.Context, c *contender, s int) (float64, error) {
			return h2load(ctx, s, "http://"+c.call2+"/")
		}},
		{calls + "unary gRPC", func(ctx context.Context, c *contender, s int) (float64, error) {
			return unary(ctx, s, c.call2)
		}},
	}
}

// measure prints a table for each figure: requests a second, and the proxy's processor time for each, with ratios to the first proxy.
func measure(ctx context.Context, all []*contender, wanted *regexp.Regexp, rounds, seconds int) error {
	callers := slices.DeleteFunc(slices.Clone(all), func(c *contender) bool { return c.call1 == "" })
	if wanted.MatchString(calls + "memory") { // first, because load leaves free memory behind
		if err := memory(callers, calls+"memory", idleCalls, func(c *contender) string { return c.call1 }); err != nil {
			return err
		}
	}
	for _, f := range figures() {
		if !wanted.MatchString(f.name) {
			continue
		}
		all := all
		if strings.HasPrefix(f.name, calls) {
			all = callers
		}
		rate, cost := map[string][]float64{}, map[string][]float64{}
		for round := range rounds + 1 {
			for _, c := range all {
				before, err := c.cpu()
				if err != nil {
					return err
				}
				n, err := f.run(ctx, c, seconds)
				if err != nil {
					return fmt.Errorf("%s: %s: %w", c.name, f.name, err)
				}
				after, err := c.cpu()
				if err != nil {
					return err
				}
				each := float64((after - before).Microseconds()) / n
				fmt.Fprintf(os.Stderr, "round %d: %s: %s: %.0f/s, %.1f µs each\n", round, f.name, c.name, n/float64(seconds), each)
				if round > 0 { // the first one warms up
					rate[c.name], cost[c.name] = append(rate[c.name], n/float64(seconds)), append(cost[c.name], each)
				}
			}
		}
		table.Head(os.Stdout, f.name, "requests a second (range)", "meshd's ratio to it (range)",
			"processor time of a request, µs (range)", "meshd's share of it")
		for _, c := range all {
			table.Row(os.Stdout, c.name, table.Spread(rate[c.name]), table.Spread(stats.Ratios(rate[all[0].name], rate[c.name])),
				table.Spread(cost[c.name]), table.Ratio(cost[all[0].name], cost[c.name]))
		}
	}
	if !wanted.MatchString("memory") {
		return nil
	}
	return memory(all, "memory", idleClients, func(c *contender) string { return c.http })
}

// The numbers of connections with which memory is measured. One caller gets only a share of the proxy's files.
const idleClients, idleCalls = 10_000, 4000

// memory prints the resident memory of each proxy, alone and with idle connections.
func memory(all []*contender, title string, idle int, addr func(*contender) string) error {
	table.Head(os.Stdout, title+", MB", "without connections", fmt.Sprintf("with %d idle ones", idle), "KiB for each")
	for _, c := range all {
		before, err := c.rss()
		if err != nil {
			return err
		}
		free, err := hold(addr(c), idle)
		if err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
		after, err := c.rss()
		free()
		if err != nil {
			return err
		}
		each := (after - before) * 1024 / float64(idle)
		table.Row(os.Stdout, c.name, fmt.Sprintf("%.0f", before), fmt.Sprintf("%.0f", after), fmt.Sprintf("%.1f", each))
	}
	return nil
}

// hold opens connections, each of which has had an answer. They come from several addresses, since each has a limited number of ports.
func hold(addr string, n int) (free func(), err error) {
	var conns []net.Conn
	free = func() {
		for _, c := range conns {
			c.Close()
		}
	}
	answer := make([]byte, 4096)
	for i := range n {
		d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 1, byte(i%20+1))}, Timeout: 10 * time.Second}
		c, err := d.Dial("tcp", addr)
		if err != nil {
			free()
			return nil, err
		}
		conns = append(conns, c)
		_ = c.SetDeadline(time.Now().Add(10 * time.Second))
		_, werr := fmt.Fprintf(c, "GET / HTTP/1.1\r\nHost: %s\r\n\r\n", host)
		if _, rerr := c.Read(answer); errors.Join(werr, rerr) != nil {
			free()
			return nil, errors.Join(werr, rerr)
		}
	}
	return free, nil
}
