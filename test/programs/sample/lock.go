package main

import (
	"context"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// lock holds a lock on a file until SIGTERM, as a database does with its data. It appends a line to the file: "start", or "overlap" if
// another process has the lock, and "stop" when it is asked to end.
func lock(ctx context.Context, args []string) error {
	if len(args) != 1 {
		return errors.New("usage: sample lock FILE")
	}
	f, err := os.OpenFile(os.ExpandEnv(args[0]), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer f.Close()
	event := "start"
	if unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) != nil {
		event = "overlap"
	}
	if _, err := fmt.Fprintln(f, event); err != nil {
		return err
	}
	<-ctx.Done()
	_, err = fmt.Fprintln(f, "stop")
	return err
}
