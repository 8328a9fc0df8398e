package lab

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"
)

func (l *Lab) logPath(node, daemon string) string {
	file := map[string]string{Meshd: "meshd.log", Engine: "docker.log", containerd: "containerd.log"}[daemon]
	return filepath.Join(runDir(l.name, node), file)
}

// Logs writes the logs of a node to w, the engine's first.
func (l *Lab) Logs(w io.Writer, node string) error {
	if _, err := l.node(node); err != nil {
		return err
	}
	for _, daemon := range []string{Engine, Meshd} {
		raw, err := os.ReadFile(l.logPath(node, daemon))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if _, err := fmt.Fprintf(w, "==> %s <==\n%s\n", l.logPath(node, daemon), raw); err != nil {
			return err
		}
	}
	return nil
}

// Said returns the lines that a node's meshd has logged since the given time.
func (l *Lab) Said(node string, from time.Time) (lines []string, err error) {
	raw, err := os.ReadFile(l.logPath(node, Meshd))
	for line := range strings.Lines(string(raw)) {
		stamp, _, _ := strings.Cut(strings.TrimPrefix(line, "time="), " ")
		if at, err := time.Parse(time.RFC3339Nano, stamp); err == nil && !at.Before(from) {
			lines = append(lines, line)
		}
	}
	return lines, err
}

// tail returns the last lines of a file for an error message.
func tail(path string) string {
	const lines = 10
	raw, err := os.ReadFile(path)
	if err != nil {
		return ""
	}
	all := strings.Split(strings.TrimSpace(string(raw)), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}

func (l *Lab) logf(format string, args ...any) {
	if l.progress == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	fmt.Fprintf(l.progress, format+"\n", args...)
}
