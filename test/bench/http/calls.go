package main

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"syscall"

	"github.com/meshd/meshd/meshd/routing"
	nftcalls "github.com/meshd/meshd/overlay/nft/calls"
)

const (
	// calls begins the names of the figures for one hop between two tasks.
	calls = "calls: "
	// vip is the address of the called service.
	vip = "127.0.2.1"
	// method is the path of the gRPC method.
	method = "/bench.Echo/Say"
	// isolated is the environment variable that isolate sets.
	isolated = "BENCH_HTTP_ISOLATED"
)

// isolate starts this program again on loadCPU, in a new network namespace. That is the caller's namespace. It also has the
// backend and all proxies, so that each of them pays the same for its packets.
func isolate() error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	script := `exec taskset -c ` + loadCPU + ` unshare --net sh -c 'ip link set lo up && exec "$0" "$@"' "$0" "$@"`
	return syscall.Exec("/bin/sh", append([]string{"sh", "-c", script, self}, os.Args[1:]...), append(os.Environ(), isolated+"=1"))
}

// redirectCalls sends connections for vip to meshd's proxy, as meshd does in a container.
func redirectCalls(backend string) error {
	ns, err := os.Open("/proc/self/ns/net")
	if err != nil {
		return err
	}
	defer ns.Close()
	called := netip.AddrPortFrom(netip.MustParseAddr(vip), netip.MustParseAddrPort(backend).Port())
	return nftcalls.Redirect(ns, []netip.AddrPort{called}, routing.CallPort)
}

// echo answers with the frames of a gRPC server: headers without a length, the message, and trailers that were not announced.
func echo(w http.ResponseWriter, r *http.Request) {
	message, err := io.ReadAll(r.Body)
	if err != nil || r.ProtoMajor != 2 {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	h := w.Header()
	h["Content-Type"], h["Content-Length"], h["Date"] = []string{"application/grpc"}, nil, nil
	_, _ = w.Write(message)
	h.Set(http.TrailerPrefix+"Grpc-Status", "0")
}

// unary returns the number of completed gRPC calls, each with a message of 32 bytes.
func unary(ctx context.Context, seconds int, addr string) (float64, error) {
	file, err := os.CreateTemp("", "bench-grpc-")
	if err != nil {
		return 0, err
	}
	defer os.Remove(file.Name())
	_, err = file.WriteString("\x00\x00\x00\x00\x20\x0a\x1e" + strings.Repeat("x", 30))
	if err := errors.Join(err, file.Close()); err != nil {
		return 0, err
	}
	return h2load(ctx, seconds, "-d", file.Name(), "-H", "content-type: application/grpc", "-H", "te: trailers", "http://"+addr+method)
}
