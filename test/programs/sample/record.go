package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// record is the smallest of databases. It reads the records in a file, and adds one: at its "start", "later", at its "stop", or "never".
// With "locked", it does so at its start, and holds a lock until SIGTERM. It appends what it does to a journal, as $TASK.
func record(ctx context.Context, args []string) error {
	if len(args) != 3 {
		return errors.New("usage: sample record FILE WHEN JOURNAL")
	}
	file, when, task := args[0], args[1], os.Getenv("TASK")
	say := func(event string) error { return appendLine(args[2], task+" "+event) }
	if err := say("begins"); err != nil {
		return err
	}
	known, _ := os.ReadFile(file) // there may be none yet
	if err := say("sees " + strings.Join(strings.Fields(string(known)), " ")); err != nil {
		return err
	}
	switch when {
	case "never":
		<-ctx.Done()
		return nil
	case "stop":
		<-ctx.Done()
	case "later":
		if err := sleep(ctx, []string{(1500 * time.Millisecond).String()}); err != nil {
			return err
		}
	case "locked":
		f, err := os.OpenFile(file+".lock", os.O_CREATE|os.O_WRONLY, 0o644)
		if err != nil {
			return err
		}
		defer f.Close()
		if unix.FcntlFlock(f.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}) != nil {
			_ = say("overlaps") // the next line fails too
		}
	}
	number := fmt.Sprint(time.Now().UnixNano())
	if err := appendLine(file, number); err != nil {
		return err
	}
	err := say("wrote " + number)
	<-ctx.Done()
	return err
}

func appendLine(file, line string) error {
	f, err := os.OpenFile(file, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteString(line + "\n")
	return errors.Join(err, f.Close())
}
