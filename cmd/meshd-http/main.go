// Command meshd-http is a node's HTTP proxy. meshd starts it when a service is routed by host name. It is a separate program so
// that nodes that serve no HTTP do not load its code.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"runtime"
	"sync"

	"github.com/caddyserver/certmagic"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/cmd/version"
	"github.com/meshd/meshd/meshd/features/web/proxy"
	"github.com/meshd/meshd/meshd/features/web/storage"
)

// ballast is the size of an allocation that is never touched, and so uses no physical memory. The garbage collector runs when the
// heap has doubled. A busy proxy's heap is so small that, without the ballast, it would run dozens of times a second.
const ballast = 16 << 20

func main() {
	if err := run(os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "meshd-http:", err)
		os.Exit(1)
	}
}

func run(args []string, out io.Writer) error {
	var cfg proxy.Config
	var level slog.LevelVar
	flags := flag.NewFlagSet("meshd-http", flag.ContinueOnError)
	flags.SetOutput(out)
	flags.StringVar(&cfg.Socket, "socket", "", "`path` of the unix socket by which meshd says what to serve; if another proxy serves it, this one takes over its connections")
	certificates := flags.String("storage", "", "`path` of the unix socket by which meshd stores certificates and their keys for all nodes, or of a directory for them")
	flags.TextVar(&level, "log-level", &level, "`level` of messages: debug, info, warn or error")
	showVersion := flags.Bool("version", false, "print version and commit, and exit")
	if err := flags.Parse(args); errors.Is(err, flag.ErrHelp) {
		return nil
	} else if err != nil {
		return err
	}
	if *showVersion {
		fmt.Fprintln(out, "meshd-http", version.Read())
		return nil
	}
	if cfg.Socket == "" || *certificates == "" || flags.NArg() > 0 {
		return errors.New("--socket and --storage are needed, and nothing else; meshd starts this program itself")
	}
	cfg.Version = version.Read().Version
	cfg.Logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: &level}))
	closeStorage := openStorage(&cfg, *certificates)
	defer closeStorage()
	signal.Ignore(unix.SIGHUP, unix.SIGPIPE)
	ctx, stop := signal.NotifyContext(context.Background(), unix.SIGTERM, unix.SIGINT)
	defer stop()
	defer runtime.KeepAlive(make([]byte, ballast))
	return proxy.Run(ctx, cfg)
}

// openStorage opens the certificate storage. It stays usable until closeStorage is called, including while the proxy drains.
func openStorage(cfg *proxy.Config, path string) (closeStorage func()) {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		cfg.Storage = &certmagic.FileStorage{Path: path}
		return func() {}
	}
	s := storage.New(storage.Config{Socket: path, Logger: cfg.Logger})
	cfg.Storage, cfg.Wake = s, s.Wake
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { s.Run(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}
