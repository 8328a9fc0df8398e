package main

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"

	"github.com/docker/cli/cli"
	"github.com/moby/moby/client"
	"github.com/sirupsen/logrus" //nolint:depguard // compose-go warns through it

	"github.com/meshd/meshd/cmd/meshctl/connect"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
)

// exitCode returns the exit status that docker uses for the same error.
func exitCode(err error) int {
	if err == nil {
		return 0
	}
	var status cli.StatusError
	if errors.As(err, &status) && status.StatusCode != 0 {
		return status.StatusCode
	}
	var exit *exec.ExitError
	if errors.As(err, &exit) && exit.ExitCode() > 0 {
		return exit.ExitCode()
	}
	return 1
}

// errorText returns the message for an error, escaped for a terminal. It is empty if the command
// has already printed it.
func errorText(err error) string { return terminal.PrintableLines(plainErrorText(err)) }

func plainErrorText(err error) string {
	if err == nil || needsNoText(err) {
		return ""
	}
	if failed := (connect.Error{}); errors.As(err, &failed) {
		text := strings.Replace(err.Error(), terminal.Printable(failed.Error()), failed.Error(), 1) // terminal.CLI escapes its line breaks
		return requestPrefix.ReplaceAllString(text, "")
	}
	var dial *net.OpError
	unreached := client.IsErrConnectionFailed(err) || errors.As(err, &dial) && dial.Op == "dial"
	// Docker's client only keeps the text of the cause.
	denied := unreached && (errors.Is(err, fs.ErrPermission) || strings.HasPrefix(err.Error(), "permission denied"))
	switch {
	case denied && os.Geteuid() != 0:
		return "run it as root, for example with sudo: " + err.Error()
	case unreached:
		return err.Error() + "\nIs meshd running there? (systemctl status meshd; in a lab: meshctl lab ls)"
	}
	return usage.ReplaceAllString(err.Error(), " ($1)")
}

// needsNoText reports whether an error only says what the user knows. An error that wraps such an error says more.
func needsNoText(err error) bool {
	switch err := err.(type) { //nolint:errorlint // only the outermost error counts
	case *exec.ExitError: // the command of "lab exec" has meshctl's stderr
		return err.ExitCode() > 0
	case interface{ Cancelled() }: // the user has declined a confirmation
		return true
	}
	return errors.Is(err, context.Canceled) && interruption.MatchString(requestPrefix.ReplaceAllString(err.Error(), ""))
}

var interruption = regexp.MustCompile(`^(context canceled|\w+ signal received)$`)

// requestPrefix matches what the API's clients put in front of the reason why a request has failed.
var requestPrefix = regexp.MustCompile(`(error during connect: |cannot connect to meshd: )?\b(Get|Head|Post|Put|Delete) "[^"]*": `)

// usage matches the text that Docker's packages add to command line errors: the usage of the
// command and a reference to its help.
var usage = regexp.MustCompile(`(?s)\n\n(?:Usage:  .*\n\n)?((?:Run|See) '[^\n]* --help' for more information)$`)

// libraryWarnings formats what libraries log, such as the unset variables of a Compose file, like the other warnings.
type libraryWarnings struct{ printed sync.Map }

// Format implements logrus.Formatter. It drops repeated messages.
func (w *libraryWarnings) Format(e *logrus.Entry) ([]byte, error) {
	if e.Level != logrus.WarnLevel || len(e.Data) > 0 {
		return new(logrus.TextFormatter).Format(e)
	}
	if _, repeated := w.printed.LoadOrStore(e.Message, true); repeated {
		return nil, nil
	}
	return []byte("Warning: " + terminal.Printable(e.Message) + "\n"), nil
}
