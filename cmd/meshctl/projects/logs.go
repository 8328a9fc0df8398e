package projects

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"

	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
)

// LogOptions are the flags of "compose logs".
type LogOptions struct {
	client.ServiceLogsOptions
	NoPrefix, NoColor bool
}

// Logs prints the logs of services, each line after the name of its replica.
func (s Stack) Logs(ctx context.Context, names []string, o LogOptions) error {
	services, err := s.Services(ctx, names...)
	if err != nil {
		return err
	}
	o.ShowStdout, o.ShowStderr, o.Details = true, true, true
	width := 0
	for _, service := range services {
		width = max(width, len(s.short(service)+"-10"))
	}
	var readers sync.WaitGroup
	errs := make([]error, len(services))
	for i, service := range services {
		stream, err := s.CLI.Client().ServiceLogs(ctx, service.ID, o.ServiceLogsOptions)
		if errs[i] = err; err != nil && i == 0 { // the options are invalid
			return err
		} else if err != nil {
			continue
		}
		format := fmt.Sprintf("%%-%ds | ", width)
		if !o.NoColor && os.Getenv("NO_COLOR") == "" && s.CLI.Out().IsTerminal() {
			format = fmt.Sprintf("\x1b[%dm%s\x1b[0m", 32+i%5, format)
		}
		w := &logWriter{out: s.CLI.Out(), timestamps: o.Timestamps, prefix: s.prefixes(ctx, service, format)}
		if o.NoPrefix {
			w.prefix = func(string) string { return "" }
		}
		readers.Go(func() { errs[i] = w.copy(stream, service.Spec.TaskTemplate.ContainerSpec.TTY) })
	}
	if readers.Wait(); ctx.Err() != nil {
		return ctx.Err()
	}
	return errors.Join(errs...)
}

// prefixes returns a function that returns the prefix for the ID of a task.
func (s Stack) prefixes(ctx context.Context, service swarm.Service, format string) func(string) string {
	known := map[string]string{}
	return func(id string) string {
		if known[id] == "" {
			found, _ := s.CLI.Client().TaskInspect(ctx, id, client.TaskInspectOptions{}) // the ID is enough for a removed task
			found.Task.ID = id
			known[id] = fmt.Sprintf(format, s.short(service)+"-"+replica(found.Task))
		}
		return known[id]
	}
}

// logWriter replaces the details in the messages of one service with a prefix.
type logWriter struct {
	out        io.Writer
	timestamps bool
	prefix     func(task string) string
}

func (w *logWriter) copy(stream io.ReadCloser, tty bool) error {
	defer stream.Close()
	if !tty {
		_, err := stdcopy.StdCopy(w, w, stream)
		return err
	}
	const maxLine = 64 << 20
	lines := bufio.NewScanner(stream)
	for lines.Buffer(nil, maxLine); lines.Scan(); {
		if _, err := w.Write(lines.Bytes()); err != nil {
			return err
		}
	}
	return lines.Err()
}

// Write takes one message, and writes one line.
func (w *logWriter) Write(message []byte) (int, error) {
	stamp, text := "", strings.TrimSuffix(string(message), "\n")
	if w.timestamps {
		stamp, text, _ = strings.Cut(text, " ")
		stamp += " "
	}
	details, text, _ := strings.Cut(text, " ")
	_, task, _ := strings.Cut(details, "com.docker.swarm.task.id=")
	task, _, _ = strings.Cut(task, ",")
	_, err := io.WriteString(w.out, w.prefix(task)+stamp+text+"\n")
	return len(message), err
}
