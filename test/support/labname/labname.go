// Package labname gives each test or benchmark process its own lab names, so that two runs on one machine never collide.
package labname

import (
	"context"
	"errors"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/cmd/meshctl/lab"
)

// Of returns the name of this process's lab for a purpose. The purpose may have up to 16 characters.
func Of(purpose string) string { return purpose + "-" + strconv.Itoa(os.Getpid()) }

// Clear removes the lab with a name from Of, and those for the same purpose whose process has ended without removing them.
func Clear(ctx context.Context, name string) error {
	all, err := lab.Names()
	for _, other := range all {
		if other == name || abandoned(other, name) {
			err = errors.Join(err, lab.Down(ctx, other, os.Stderr))
		}
	}
	return err
}

// abandoned reports whether a lab has the same purpose as another one, and its process has ended.
func abandoned(name, like string) bool {
	number, same := strings.CutPrefix(name, like[:strings.LastIndex(like, "-")+1])
	pid, err := strconv.Atoi(number)
	return same && err == nil && pid > 0 && errors.Is(unix.Kill(pid, 0), unix.ESRCH)
}
