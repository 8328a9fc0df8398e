package services

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/pkg/stdcopy"

	"github.com/meshd/meshd/internal/coalesce"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/logs"
	"github.com/meshd/meshd/orchestrator/store"
)

// source finds the service or the task whose logs a client requests. It returns the task template, or nil
// if it is unknown, and a function that returns the tasks. A service may get more tasks while a client
// reads its logs.
type source func(v *store.View, ref string) (*store.Spec, func(*store.View) []*store.Task, error)

func (h *Handlers) serviceLogs(w http.ResponseWriter, r *http.Request, c member.Control) error {
	return h.logs(w, r, c, func(v *store.View, ref string) (*store.Spec, func(*store.View) []*store.Task, error) {
		o, err := lookup.Service(v, ref)
		if err != nil {
			return nil, nil, err
		}
		return v.Spec(o.ID, o.SpecVersion), func(v *store.View) []*store.Task {
			return slices.DeleteFunc(v.TasksOfService(o.ID), func(t *store.Task) bool { return t.OneOff != nil }) // these have no log
		}, nil
	})
}

func (h *Handlers) taskLogs(w http.ResponseWriter, r *http.Request, c member.Control) error {
	return h.logs(w, r, c, func(v *store.View, ref string) (*store.Spec, func(*store.View) []*store.Task, error) {
		o, err := lookup.Task(v, ref)
		if err != nil {
			return nil, nil, err
		}
		return v.Spec(o.ServiceID, o.SpecVersion), func(v *store.View) []*store.Task {
			if t := v.Task(o.ID); t != nil {
				return []*store.Task{t}
			}
			return nil
		}, nil
	})
}

// logs streams the logs of tasks in the format of the engine's GET /containers/{id}/logs.
func (h *Handlers) logs(w http.ResponseWriter, r *http.Request, c member.Control, find source) error {
	var tasks func(*store.View) []*store.Task
	tty := false
	err := lookup.View(c.Store(), func(v *store.View) (err error) {
		var spec *store.Spec
		spec, tasks, err = find(v, r.PathValue("id"))
		tty = spec != nil && spec.Template.ContainerSpec != nil && spec.Template.ContainerSpec.TTY
		return err
	})
	if err != nil {
		return err
	}
	o, err := logOptions(r)
	if err != nil {
		return err
	}
	ctl := http.NewResponseController(w)
	batches := coalesce.New(func(lines []byte) error {
		_, err := w.Write(lines)
		return cmp.Or(err, ctl.Flush())
	})
	defer func() { _ = batches.Flush() }() // fails only if the client has disconnected
	out := &logWriter{w: batches, raw: tty, details: wire.IsSet(r, "details"), timestamps: wire.IsSet(r, "timestamps")}
	w.Header().Set("Content-Type", logType(r, tty))
	w.WriteHeader(http.StatusOK)
	if ctl.Flush() != nil {
		return nil // the client has disconnected
	}
	var failed []string
	err = logs.Collector{Store: c.Store(), Nodes: c.Nodes(), Readers: &h.readers}.Collect(r.Context(), tasks, o, func(m logs.Message) error {
		if m.Err == nil {
			return out.line(m)
		}
		node, listed := nodeName(c, m.Task.NodeID)
		text := fmt.Sprintf("logs of task %s on node %s: %v", m.Task.ID, node, m.Err)
		// Report the error as a log line if the stream continues, or if the rest of this log is lost
		// forever. The request does not fail in these cases.
		if o.Follow || errors.Is(m.Err, logs.ErrGone) || !listed {
			m.Line = logs.Line{Time: time.Now(), Stderr: true, Data: []byte("meshd: " + text + "\n")}
			return out.line(m)
		}
		failed = append(failed, text)
		return nil
	})
	if err == nil && len(failed) > 0 {
		slices.Sort(failed)
		err = fmt.Errorf("the logs are incomplete: %s", strings.Join(failed, "; "))
	}
	if err != nil && r.Context().Err() == nil {
		out.fail(err)
	}
	return nil
}

// nodeName returns a node's hostname, or its ID if the hostname is unknown. listed is false if the
// node has been removed from the swarm.
func nodeName(c member.Control, id string) (name string, listed bool) {
	c.Store().View(func(v *store.View) {
		if n := v.Node(id); n != nil {
			name, listed = n.Hostname(), true
		}
	})
	return cmp.Or(name, id), listed
}

func logOptions(r *http.Request) (logs.Options, error) {
	o, err := logRange(r)
	o.Stdout, o.Stderr = wire.IsSet(r, "stdout"), wire.IsSet(r, "stderr")
	if !o.Stdout && !o.Stderr {
		return o, fault.Invalid("Bad parameters: you must choose at least one stream")
	}
	return o, err
}

// logRange reads the parameters follow, tail and since.
func logRange(r *http.Request) (logs.Options, error) {
	o := logs.Options{Follow: wire.IsSet(r, "follow"), Tail: -1}
	if tail := r.URL.Query().Get("tail"); tail != "" && tail != "all" {
		n, err := strconv.Atoi(tail)
		if err != nil || n < 0 {
			return o, fault.Invalid("invalid value for tail: %q is neither a number of lines nor \"all\"", tail)
		}
		o.Tail = n
	}
	since, err := wire.ParseTimestamp(r.URL.Query().Get("since"))
	if err != nil {
		return o, fault.Invalid("invalid value for since: %q is not a number of seconds since 1970", r.URL.Query().Get("since"))
	}
	o.Since = since
	return o, nil
}

func logType(r *http.Request, tty bool) string {
	if v, ok := wire.RequestVersion(r.Context()); tty || ok && v.Less(wire.V(1, 42)) {
		return "application/vnd.docker.raw-stream"
	}
	return "application/vnd.docker.multiplexed-stream"
}

// timestampFormat is the engine's format. All timestamps have the same length, so that the texts are aligned.
const timestampFormat = "2006-01-02T15:04:05.000000000Z07:00"

// logWriter writes log lines in the engine's format.
type logWriter struct {
	w                        io.Writer
	raw, details, timestamps bool
	// last is the message that lastDetails belong to.
	last        logs.Message
	lastDetails string
}

func (o *logWriter) line(m logs.Message) error {
	text := make([]byte, 0, len(timestampFormat)+len(o.lastDetails)+len(m.Line.Data)+2)
	if o.timestamps {
		text = append(m.Line.Time.UTC().AppendFormat(text, timestampFormat), ' ')
	}
	if o.details {
		if m.Task != o.last.Task || m.Line.Attrs != o.last.Line.Attrs {
			o.last, o.lastDetails = m, details(m)
		}
		text = append(append(text, o.lastDetails...), ' ')
	}
	stream := stdcopy.Stdout
	if m.Line.Stderr {
		stream = stdcopy.Stderr
	}
	return o.write(stream, append(text, m.Line.Data...))
}

// details returns the attributes of a line: the node, the service and the task, and those of the log driver.
func details(m logs.Message) string {
	own := map[string]string{
		"com.docker.swarm.node.id": m.Task.NodeID, "com.docker.swarm.service.id": m.Task.ServiceID, "com.docker.swarm.task.id": m.Task.ID,
	}
	var attrs []string
	for attr := range strings.SplitSeq(m.Line.Attrs, ",") {
		key, ok := attrKey(attr)
		if _, reserved := own[key]; ok && !reserved {
			attrs = append(attrs, attr)
		}
	}
	for key, value := range own {
		attrs = append(attrs, key+"="+value)
	}
	slices.Sort(attrs)
	return strings.Join(attrs, ",")
}

// attrKey returns the key of a log driver's attribute. It returns false if the attribute is not in the
// engine's format, key=value with both URL-encoded. Clients interpret a space as the end of all
// attributes.
func attrKey(attr string) (key string, ok bool) {
	k, v, ok := strings.Cut(attr, "=")
	key, err := url.QueryUnescape(k)
	value, err2 := url.QueryUnescape(v)
	return key, ok && key != "" && err == nil && err2 == nil && url.QueryEscape(key) == k && url.QueryEscape(value) == v
}

// fail ends the stream with an error, which clients show as an error of the daemon.
func (o *logWriter) fail(err error) {
	_ = o.write(stdcopy.Systemerr, []byte(err.Error()+"\n")) // fails only if the client has disconnected
}

// write writes text with the engine's header: the stream, three zero bytes and the length. With a TTY, there is no header.
func (o *logWriter) write(stream stdcopy.StdType, text []byte) error {
	if !o.raw {
		frame := make([]byte, 8, 8+len(text))
		frame[0] = byte(stream)
		binary.BigEndian.PutUint32(frame[4:], uint32(len(text)))
		text = append(frame, text...)
	}
	_, err := o.w.Write(text)
	return err
}
