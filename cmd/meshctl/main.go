// Command meshctl manages a cluster. It contains Docker's own swarm commands, connected to meshd,
// and the lab. This package turns flags into calls of the packages below it.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/sirupsen/logrus" //nolint:depguard // compose-go warns through it
)

func main() {
	if code, ran := reexec(); ran {
		os.Exit(code)
	}
	logrus.SetFormatter(&libraryWarnings{})
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal terminates the process if the command does not react to the first
	err := run(ctx, os.Args[1:])
	stop()
	if text := errorText(err); text != "" {
		fmt.Fprintln(os.Stderr, text)
	}
	os.Exit(exitCode(err))
}
