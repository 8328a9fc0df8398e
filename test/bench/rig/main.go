package rig

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/meshd/meshd/cmd/meshctl/lab"
)

// Main runs a benchmark and exits. SIGINT and SIGTERM cancel its context, so that it can remove its labs.
func Main(run func(context.Context) error) {
	if code, ran := lab.Reexec(); ran {
		os.Exit(code)
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	err := run(ctx)
	stop()
	Exit(err)
}

// Exit ends the process. If there is an error, it prints it and exits with status 1.
func Exit(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
	os.Exit(0)
}
