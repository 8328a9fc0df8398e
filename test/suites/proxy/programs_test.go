package proxy

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/need"
)

// This file runs the real programs, and reads what they have seen.

// root is the root directory of the programs. programs.sh fills it.
var root = need.Path("build/proxy")

// mountRoot mounts what the programs need. Only the namespace of the tests has these mounts.
var mountRoot = sync.OnceValue(func() error {
	const script = `mount -Br testdata "$0/testdata"; cd "$0"; mount -B /dev dev; mount -t proc proc proc; mount -t tmpfs tmpfs tmp`
	if out, err := exec.Command("sh", "-ec", script, root).CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s; run make tools", err, out)
	}
	return nil
})

// command returns a command for a program below root. It gets nothing of this machine's environment.
func command(t *testing.T, path string, args ...string) *exec.Cmd {
	must(t, mountRoot())
	cmd := exec.Command(path, args...)
	cmd.Dir, cmd.Env = "/testdata", []string{"HOME=/tmp", "AWS_EC2_METADATA_DISABLED=true"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Chroot: root, Setpgid: true}
	return cmd
}

const python, nodeJS = "/usr/bin/python3", "/usr/bin/node"

// tempDir returns a new directory, by its path below root.
func tempDir(t *testing.T) string {
	must(t, mountRoot())
	dir, err := os.MkdirTemp(root+"/tmp", "")
	must(t, err)
	return strings.TrimPrefix(dir, root)
}

// process is a running program that prints a record in each line.
type process struct {
	*os.Process
	input  io.Writer
	output string // the name of a file

	mu      sync.Mutex
	read    int64 // of output
	records map[string][]record
}

// record is a message as a program has seen it.
type record struct {
	Play, Line, Body string
	Fields, Trailer  [][2]string
}

// start runs a command until the end of the test.
func start(t *testing.T, cmd *exec.Cmd) *process {
	t.Helper()
	p := &process{output: filepath.Join(root, tempDir(t), "output"), records: map[string][]record{}}
	out, err := os.OpenFile(p.output, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	must(t, err)
	defer out.Close()
	var log bytes.Buffer
	cmd.Stdout, cmd.Stderr = out, &log
	p.input, err = cmd.StdinPipe()
	must(t, err)
	must(t, cmd.Start())
	p.Process = cmd.Process
	t.Cleanup(func() {
		syscall.Kill(-p.Pid, syscall.SIGKILL)
		if cmd.Wait(); t.Failed() && log.Len() > 0 {
			t.Logf("%s:\n%.2000s", cmd, &log)
		}
	})
	return p
}

// seen returns the records of a play so far.
func (p *process) seen(t *testing.T, play string) []record {
	p.mu.Lock()
	defer p.mu.Unlock()
	f, err := os.Open(p.output)
	must(t, err)
	defer f.Close()
	text, err := io.ReadAll(io.NewSectionReader(f, p.read, 1<<30))
	must(t, err)
	for line := range bytes.Lines(text[:bytes.LastIndexByte(text, '\n')+1]) {
		var r record
		must(t, json.Unmarshal(line, &r))
		p.records[r.Play], p.read = append(p.records[r.Play], r), p.read+int64(len(line))
	}
	return p.records[play]
}

// patiently is for conditions that depend on the start of a program, or on timers of the proxy.
var patiently = eventually.Within(3 * deadline).Every(20 * time.Millisecond)

// await returns the first record of a play.
func (p *process) await(t *testing.T, play string) record {
	t.Helper()
	patiently.True(t, "a record of "+play, func() bool { return len(p.seen(t, play)) > 0 })
	return p.seen(t, play)[0]
}

func awaitListener(t *testing.T, at netip.AddrPort) {
	t.Helper()
	patiently.True(t, "a listener at "+at.String(), func() bool { return !refuses(at) })
}

var lastPlay atomic.Int64

// newPlay returns a value for playField.
func newPlay() string { return fmt.Sprint("play ", lastPlay.Add(1)) }

func (r record) message() message {
	fields := func(pairs [][2]string) (out []field) {
		for _, pair := range pairs {
			out = append(out, field{pair[0], pair[1]})
		}
		return out
	}
	return message{line: r.Line, fields: fields(r.Fields), body: []byte(r.Body), trailer: fields(r.Trailer), end: "complete"}
}

// observe adds what a server has seen of a play.
func (p *process) observe(t *testing.T, play string, o observation) observation {
	seen := p.seen(t, play)
	if o.runs = len(seen); o.runs > 0 {
		o.request = seen[0].message()
	}
	return o
}

// compareWays runs a case in all ways, and returns what the direct one has shown. Of e, only the framing and the version matter.
func compareWays(t *testing.T, name string, e *exchange, run func(way) observation) observation {
	t.Helper()
	describe := func(o observation, w way) []string {
		o = o.without(e, w)
		for _, fields := range [][]field{o.response.fields, o.response.trailer} {
			if i := slices.IndexFunc(fields, func(f field) bool { return strings.EqualFold(f.name, "Date") }); i >= 0 {
				fields[i].value = "the server's time"
			}
		}
		return o.describe()
	}
	want := run(direct)
	for _, w := range []way{call, byName} {
		if a, b := describe(want, w), describe(run(w), w); !slices.Equal(a, b) {
			t.Errorf("%s, by %s:\n%s", name, w, contrast(a, b))
		}
	}
	return want
}
