package rollout

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// Limits of the log in a report.
const (
	logLines     = 20
	logLineRunes = 1000
	logBytes     = 1 << 20
	logTimeout   = 10 * time.Second
)

// UnhealthyError is the error for a service whose task runs on without being healthy.
type UnhealthyError struct {
	error
	Service string
}

// report returns the error for a service, with the end of the log if its task had a container.
func (w Waiter) report(ctx context.Context, s *watch, reason string) error {
	text := fmt.Sprintf("service %s: %s", s.Name, reason)
	if s.Task == nil || s.Task.Status.ContainerStatus == nil || s.Task.Status.ContainerStatus.ContainerID == "" {
		return errors.New(text)
	}
	log, err := w.log(ctx, *s.Task)
	if log != "" {
		text += fmt.Sprintf("\nLast lines of the log of task %s:%s", s.Task.ID, quote(log))
	}
	if err != nil {
		text += fmt.Sprintf("\nCannot read the log of task %s: %v", s.Task.ID, err)
	}
	if w.Refused != nil {
		text += w.Refused(ctx, s.Task.ID)
	}
	if reasons.TaskFromText(s.Task.Status).Has(reasons.LeftUnhealthy) {
		return UnhealthyError{errors.New(text), s.Name}
	}
	return errors.New(text)
}

func (w Waiter) log(ctx context.Context, t swarm.Task) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	stream, err := w.API.TaskLogs(ctx, t.ID, client.TaskLogsOptions{ShowStdout: true, ShowStderr: true, Tail: strconv.Itoa(logLines)})
	if err != nil {
		return "", err
	}
	defer stream.Close()
	var log strings.Builder
	if in := io.LimitReader(stream, logBytes); t.Spec.ContainerSpec != nil && t.Spec.ContainerSpec.TTY {
		_, err = io.Copy(&log, in)
	} else {
		_, err = stdcopy.StdCopy(&log, &log, in)
	}
	return log.String(), err
}

// quote marks each line of a log, so that none looks like a message of meshctl.
func quote(log string) string {
	var out strings.Builder
	for line := range strings.Lines(strings.ToValidUTF8(log, "\ufffd")) {
		fmt.Fprintf(&out, "\n  | %.*s", logLineRunes, strings.ReplaceAll(strings.TrimRight(line, "\r\n"), "\t", "    "))
	}
	return out.String()
}
