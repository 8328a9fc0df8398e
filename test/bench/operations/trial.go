package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/prometheus/procfs"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/internal/tick"
)

// trial is one round of a group with one system. After the first error its steps do nothing.
type trial struct {
	*system
	options     options
	ctx         context.Context //nolint:containedctx // a trial lasts for one call
	report      *report
	size, round int
	dir         string
	// node gets the requests.
	node int
	err  error
}

// time records how long a step takes, once the cluster is at rest.
func (t *trial) time(op operation, step func()) {
	t.rest()
	began := time.Now()
	step()
	if t.err == nil {
		t.report.add(op, t.name, t.size, time.Since(began))
	}
}

// timeCommand records how long a command line takes.
func (t *trial) timeCommand(op operation, line string) { t.time(op, func() { t.run(line) }) }

// run runs a command line, and discards its output.
func (t *trial) run(line string) { t.runTo(nil, line) }

func (t *trial) runTo(out io.Writer, line string) {
	if t.err != nil {
		return
	}
	words := strings.Fields(line)
	if words[0] == "meshctl" {
		words[0] = filepath.Join(t.programs, words[0])
	}
	var complaint bytes.Buffer
	cmd := exec.CommandContext(t.ctx, words[0], words[1:]...)
	cmd.Env = append(os.Environ(), "DOCKER_HOST=unix://"+t.socket(t.node), "DOCKER_CONFIG="+t.dir)
	cmd.Stdout, cmd.Stderr = out, &complaint
	if err := cmd.Run(); err != nil {
		t.err = fmt.Errorf("%s: %w: %s", line, err, &complaint)
	}
}

// await repeats a command line until its output has a text n times.
func (t *trial) await(line, text string, n int) {
	for end := time.Now().Add(3 * time.Minute); t.err == nil; tick.Sleep(t.ctx, 200*time.Millisecond) {
		var out strings.Builder
		t.runTo(&out, line)
		if strings.Count(out.String(), text) == n {
			return
		} else if time.Now().After(end) {
			t.err = fmt.Errorf("%s: want %q %d times, got %s", line, text, n, &out)
		}
	}
}

// client returns a new client of the API. The caller closes its idle connections.
func (t *trial) client() *http.Client {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", t.socket(t.node))
	}
	return &http.Client{Transport: &http.Transport{DialContext: dial}}
}

// call sends a request, and passes the body of a successful response to read.
func call(ctx context.Context, c *http.Client, method, path, body string, read func(io.Reader) error) error {
	r, err := http.NewRequestWithContext(ctx, method, "http://api"+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set("Content-Type", "application/json")
	res, err := c.Do(r)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("%s %s: %s", method, path, res.Status)
	}
	return read(res.Body)
}

func discard(r io.Reader) error {
	_, err := io.Copy(io.Discard, r)
	return err
}

// rest waits for up to a minute until the daemons of all nodes take less than a quarter of a core.
func (t *trial) rest() {
	const period = 200 * time.Millisecond
	for before, left := t.cpuTime(), time.Minute; t.err == nil && left > 0 && tick.Sleep(t.ctx, period); left -= period {
		now := t.cpuTime()
		if now-before < period.Seconds()/4 {
			return
		}
		before = now
	}
}

// cpuTime returns the seconds that the daemons have used.
func (t *trial) cpuTime() (sum float64) {
	for _, n := range t.nodes {
		for _, daemon := range []string{lab.Engine, lab.Meshd} {
			pids, _ := t.lab.Processes(n.Name, daemon) // the peer has no meshd
			for _, pid := range pids {
				if p, err := procfs.NewProc(pid); err == nil {
					stat, _ := p.Stat() // it may have ended
					sum += stat.CPUTime()
				}
			}
		}
	}
	return sum
}
