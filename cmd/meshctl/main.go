// Command meshctl is the command-line client of meshd. It contains Docker's own swarm commands, the commands for meshd's features, and a
// lab that runs a cluster on one machine.
//
// This package assembles the command tree. A feature's package, such as floating or volumes, has its own commands, and exports Command to
// add a new group or Extend to add to one of Docker's. The other commands are declared here, and turn their flags into calls of the
// packages below.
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
