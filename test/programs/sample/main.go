// Command sample is the application in the demo and in the end-to-end tests. It contains a server that returns the client's address, and small clients to call
// it from inside of containers. It is static, and its image contains nothing else.
//
//	sample serve              HTTP on :8080 (or $PORT), UDP on :9000 (or $UDP_PORT); after SIGUSR1, it refuses TCP connections
//	sample get URL            call a server; status 1 unless every response is 200 (-n N, -timeout D, -field NAME of the JSON response)
//	sample probe URL|NAME     call a server or resolve a name at regular intervals, one line each (-every D, -timeout D, -for D, -stdin, -lookup, -hold N, -idle)
//	sample bench-serve        server for bench-client (-listen ADDR)
//	sample bench-client HOST:PORT  bytes, round trips or connections per second (-mode stream|download|echo|connect, -streams N, -for D)
//	sample bench-client -mode lookup NAME  answers of the resolver per second (-streams N, -for D)
//	sample bench-quiet HOST:PORT  keep quiet connections until standard input ends, and count those that work (-n N, -from ADDR)
//	sample transfer URL ...   send data to servers and receive it back (-bytes N, -timeout D)
//	sample udp HOST:PORT      send one datagram, and print the answer (-timeout D)
//	sample lookup NAME|ADDR   resolve a name or an address (-type T, -tcp, -reverse)
//	sample lock FILE          hold a lock on FILE until SIGTERM, and record there whether another process had it
//	sample record FILE WHEN JOURNAL  add a record to FILE, and say in JOURNAL which ones were there
//	sample plugin SOCKET DIR  be a volume plugin with directories in DIR, and a log plugin that discards everything
//	sample sleep [DURATION]   wait (default: forever) until SIGTERM
//	sample print N            print N lines of 200 bytes, and wait until SIGTERM
//	sample hog                use 64 MiB of memory until SIGTERM
//	sample exit CODE [DURATION]  exit with this status, at once or after that time
//
// $SAMPLE_ERRORS is the percentage of requests, other than those for /healthz, that get status 500.
// $SAMPLE_NEEDS lists URLs that each request calls, and files that it writes.
// $SAMPLE_TLS is a file with a certificate and its key, for HTTPS. $SAMPLE_H2C makes it speak only HTTP/2, without TLS.
// $SAMPLE_WARMUP is the time for which all requests get status 502.
//
// Under the names sleep, true and false, it behaves like those programs. As sh, it runs the words after -c as one of its own commands.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args)
	stop()
	if status, ok := errors.AsType[exitStatus](err); ok {
		os.Exit(int(status))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "sample:", err)
		os.Exit(1)
	}
}

// exitStatus is an error that ends the program with this status and without a message.
type exitStatus int

func (s exitStatus) Error() string { return "exit " + strconv.Itoa(int(s)) }

func run(ctx context.Context, args []string) error {
	command, rest := filepath.Base(args[0]), args[1:]
	if command == "sample" {
		if len(rest) == 0 {
			rest = []string{"serve"}
		}
		command, rest = rest[0], rest[1:]
	}
	if !strings.HasPrefix(command, "bench-") {
		runtime.GOMAXPROCS(1) // a second thread would take a quarter more processor time for each call
	}
	switch command {
	case "serve":
		return serve(ctx)
	case "get":
		return get(ctx, rest)
	case "probe":
		return probe(ctx, rest)
	case "bench-serve":
		return benchServe(ctx, rest)
	case "bench-quiet":
		return benchQuiet(rest)
	case "bench-client":
		return benchClient(ctx, rest)
	case "transfer":
		return transfer(ctx, rest)
	case "udp":
		return sendUDP(ctx, rest)
	case "lookup":
		return lookup(ctx, rest)
	case "show":
		return show(rest)
	case "lock":
		return lock(ctx, rest)
	case "record":
		return record(ctx, rest)
	case "plugin":
		return plugin(ctx, rest)
	case "sleep":
		return sleep(ctx, rest)
	case "print":
		return printLines(ctx, rest)
	case "hog":
		defer runtime.KeepAlive(strings.Repeat("x", 64<<20))
		return sleep(ctx, nil)
	case "exit":
		return exit(ctx, rest)
	case "sh":
		return run(ctx, strings.Fields(args[len(args)-1]))
	case "true":
		return nil
	case "false":
		return exitStatus(1)
	}
	return fmt.Errorf("unknown command %q: serve, get, probe, bench-serve, bench-client, transfer, udp, lookup, "+
		"show, lock, record, plugin, sleep, print, hog or exit", command)
}

// sleep accepts seconds, as sleep(1) does, or a Go duration. It returns nil after SIGTERM.
func sleep(ctx context.Context, args []string) error {
	if len(args) == 0 {
		<-ctx.Done()
		return nil
	}
	if _, err := strconv.ParseFloat(args[0], 64); err == nil {
		args[0] += "s"
	}
	duration, err := time.ParseDuration(args[0])
	if err != nil {
		return err
	}
	select {
	case <-ctx.Done():
	case <-time.After(duration):
	}
	return nil
}

func exit(ctx context.Context, args []string) error {
	if len(args) == 0 {
		return nil
	}
	code, err := strconv.Atoi(args[0])
	if err == nil && len(args) > 1 {
		err = sleep(ctx, args[1:])
	}
	if err != nil {
		return err
	}
	return exitStatus(code)
}
