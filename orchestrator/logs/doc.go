// Package logs merges the logs of tasks. A node reads the logs from its own engine
// (node.go). A manager calls the nodes through their tunnels and merges the lines
// (collect.go). A search also covers removed tasks (package kept). For that, each node filters
// and merges its own logs (searchnode.go), and the manager merges the nodes (search.go).
//
// Without Follow, the lines of all tasks are sorted by time. With Follow, they are passed
// on as they arrive, and tasks that start later are included. If a node is unreachable,
// there is one error message for each of its tasks, and the logs of the other tasks are
// not delayed.
//
//	GOROUTINE                      STARTED BY  ENDS WITH
//	Collect: one reader per task   Collect     the task's stream, or ctx
//	Collect: watcher, with Follow  Collect     ctx
//	Search: one reader per node    Search      the node's stream, or ctx
package logs

import (
	"net/url"
	"strconv"
	"time"
)

// Options select the lines to read.
type Options struct {
	// Follow also returns the lines that are written later.
	Follow bool
	// Stdout and Stderr select the streams.
	Stdout, Stderr bool
	// Tail is the number of last lines per task. If it is negative, all lines are read.
	Tail int
	// Since excludes lines before this time. The zero value excludes none.
	Since time.Time
	// Until excludes later lines unless it is zero, and Grep those that do not match. A Source ignores both.
	Until time.Time
	Grep  *Pattern
}

// Line is a line of a task's log.
type Line struct {
	Time time.Time
	// Stderr is set if the line was written to standard error.
	Stderr bool `json:",omitempty"`
	// Attrs are the attributes of the log driver: URL-encoded pairs separated by commas.
	Attrs string `json:",omitempty"`
	// Data usually ends with a newline.
	Data []byte
}

func (o Options) query() string {
	q := url.Values{"tail": {strconv.Itoa(o.Tail)}}
	for name, set := range map[string]bool{"follow": o.Follow, "stdout": o.Stdout, "stderr": o.Stderr} {
		if set {
			q.Set(name, "1")
		}
	}
	if !o.Since.IsZero() {
		q.Set("since", o.Since.Format(time.RFC3339Nano))
	}
	if o.Grep != nil {
		q.Set("grep", o.Grep.re.String())
	}
	return q.Encode()
}

func parseOptions(q url.Values) (o Options, err error) {
	o = Options{Follow: q.Get("follow") == "1", Stdout: q.Get("stdout") == "1", Stderr: q.Get("stderr") == "1"}
	if o.Tail, err = strconv.Atoi(q.Get("tail")); err != nil {
		return o, err
	}
	if o.Grep, err = Compile(q.Get("grep")); err != nil {
		return o, err
	}
	if since := q.Get("since"); since != "" {
		o.Since, err = time.Parse(time.RFC3339Nano, since)
	}
	return o, err
}
