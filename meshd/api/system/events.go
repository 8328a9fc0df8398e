package system

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/events"

	"github.com/meshd/meshd/internal/timestamp"
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/journal"
)

// timeRange is the range of time for which a client requests events. A zero time means that there is no limit.
type timeRange struct{ since, until time.Time }

func readTimeRange(r *http.Request) (t timeRange, err error) {
	q := r.URL.Query()
	for key, at := range map[string]*time.Time{"since": &t.since, "until": &t.until} {
		*at, err = wire.ParseEventTime(q.Get(key))
		if err != nil {
			return t, fault.Invalid("invalid value for %s: %v", key, err)
		}
	}
	if !t.until.IsZero() && t.until.Before(t.since) {
		return t, fault.Invalid("`since` time (%s) cannot be after `until` time (%s)", q.Get("since"), q.Get("until"))
	}
	return t, nil
}

func (t timeRange) contains(nano int64) bool {
	return (t.since.IsZero() || nano >= t.since.UnixNano()) && (t.until.IsZero() || nano <= t.until.UnixNano())
}

// query returns the query for a request to the engine with this range and the filters of the client's query.
func (t timeRange) query(client url.Values) url.Values {
	q := url.Values{}
	if f := client.Get("filters"); f != "" {
		q.Set("filters", f)
	}
	for key, at := range map[string]time.Time{"since": t.since, "until": t.until} {
		if !at.IsZero() {
			q.Set(key, timestamp.FormatUnix(at))
		}
	}
	return q
}

// eventStream is the response to a client that reads events.
type eventStream struct {
	w         http.ResponseWriter
	out       *http.ResponseController
	filters   wire.Filters
	requested timeRange
	user      access.User
	// header is that of the engine's response, or nil.
	header http.Header
}

// events streams the events of the engine and those of the swarm, which are in the journal. If the client requests
// past events, it first sends them in order, and then new events as they happen. The stream ends when the engine's
// stream ends.
func (h *Handlers) events(w http.ResponseWriter, r *http.Request) error {
	c, ok := h.Node.Manager()
	if !ok {
		return h.Engine.Forward(w, r)
	}
	e := &eventStream{w: w, out: http.NewResponseController(w), user: access.UserOf(r.Context())}
	err := e.readQuery(r)
	if err != nil && !e.user.Restricted() {
		return h.Engine.Forward(w, r) // the client gets the engine's error
	}
	if err != nil {
		return err
	}
	now, index := time.Now(), c.Store().Changed()
	var past []eventLine
	next := e.requested
	if e.requested != (timeRange{}) && !e.requested.since.After(now) {
		if past, err = h.pastEvents(r, c.Journal(), e, index, now); err != nil {
			return err
		}
		if start := now.Add(-overlap); next.since.Before(start) {
			next.since = start
		}
	}
	if !next.until.IsZero() && !next.until.After(now) {
		e.writeHeader(r)
		e.send(past)
		return nil
	}
	// Open the engine's stream before the client gets the headers, so that the client misses no event after them.
	body, err := h.engineEvents(r, next, e)
	if err != nil {
		return err
	}
	lines, join := readLines(r.Context(), body, h.Engine.TranslateEvents(r.Context()))
	defer join()
	e.writeHeader(r)
	if e.send(past) {
		e.follow(r.Context(), c.Journal(), index, lines, past)
	}
	return nil
}

// engineEvents opens the engine's stream in the client's version of the API. Events have the fields "status", "id" and
// "from" only up to version 1.51. They contain the commands that run in all containers, so restricted users get an empty stream that lasts
// as long.
func (h *Handlers) engineEvents(r *http.Request, t timeRange, e *eventStream) (io.ReadCloser, error) {
	if e.user.Restricted() {
		empty, w := io.Pipe()
		if !t.until.IsZero() {
			ctx, cancel := context.WithDeadline(r.Context(), t.until)
			context.AfterFunc(ctx, func() { cancel(); _ = w.Close() })
		}
		return empty, nil
	}
	res, err := h.Engine.Stream(wire.WithQuery(wire.WithBody(r.Clone(r.Context()), nil), t.query(r.URL.Query())))
	if err != nil {
		return nil, err
	}
	if res.StatusCode != http.StatusOK {
		defer res.Body.Close()
		return nil, engine.ErrorOf(res)
	}
	e.header = res.Header
	return res.Body, nil
}

func (e *eventStream) readQuery(r *http.Request) (err error) {
	if err := wire.CheckQuery(r); err != nil {
		return err
	}
	e.filters, err = wire.DecodeFilters(r.URL.Query().Get("filters"))
	if err != nil {
		return err
	}
	e.requested, err = readTimeRange(r)
	return err
}

// overlap is the time by which the stream of new events overlaps the past events. The engine stores an event a moment
// after the event's time, so without the overlap, the client could miss events. follow removes the duplicates.
const overlap = 5 * time.Second

// eventLine is an encoded event.
type eventLine struct {
	nano int64 // Unix time in nanoseconds
	line []byte
}

// pastEvents returns the events of the engine and of the swarm up to now, in order. upTo is the raft index of the last
// change to return.
func (h *Handlers) pastEvents(r *http.Request, j *journal.Journal, e *eventStream, upTo uint64, now time.Time) ([]eventLine, error) {
	period := e.requested
	if period.until.IsZero() || period.until.After(now) {
		period.until = now
	}
	ctx, cancel := context.WithTimeout(r.Context(), engine.Timeout)
	defer cancel()
	body, err := h.engineEvents(r.WithContext(ctx), period, e)
	if err != nil {
		return nil, err
	}
	lines, join := readLines(ctx, body, h.Engine.TranslateEvents(ctx))
	defer join()
	var out []eventLine
	for line := range lines {
		var m events.Message
		if json.Unmarshal(line, &m) == nil {
			out = append(out, eventLine{m.TimeNano, line})
		}
	}
	if err := cmp.Or(ctx.Err(), j.UpTo(ctx, upTo)); err != nil {
		return nil, fault.New(http.StatusServiceUnavailable, "could not read past events within %v: %v", engine.Timeout, err)
	}
	entries, _, _ := j.After(0)
	for _, entry := range entries {
		if entry.Index <= upTo && period.contains(entry.TimeNano) {
			out = append(out, e.encode(entry)...)
		}
	}
	slices.SortStableFunc(out, func(a, b eventLine) int { return cmp.Compare(a.nano, b.nano) })
	return out, nil
}

// encode returns the line for an event, or nil if the event is not for the user or does not match the filters.
func (e *eventStream) encode(entry journal.Entry) []eventLine {
	if entry.Type != events.NodeEventType && !e.user.Covers(entry.Stack) || !matchEvent(e.filters, entry.Message) {
		return nil
	}
	line, err := json.Marshal(entry.Message)
	if err != nil {
		return nil
	}
	return []eventLine{{entry.TimeNano, append(line, '\n')}}
}

func (e *eventStream) writeHeader(r *http.Request) {
	if e.header != nil {
		engine.CopyHeaders(e.w, e.header)
	}
	if chosen := e.header.Get("Content-Type"); chosen == "" || chosen == "application/json" { // an older engine has no other
		e.w.Header().Set("Content-Type", eventType(r))
	}
	e.w.WriteHeader(http.StatusOK)
	_ = e.out.Flush() // if the client has disconnected, the next write fails, too
}

// eventType returns the content type for a client. Since version 1.52, clients can choose it.
func eventType(r *http.Request) string {
	if v, ok := wire.RequestVersion(r.Context()); ok && !v.Less(wire.V(1, 52)) {
		for _, known := range []string{"application/jsonl", "application/x-ndjson"} {
			if strings.Contains(strings.Join(r.Header.Values("Accept"), ","), known) {
				return known
			}
		}
	}
	return "application/json"
}

// In a stream of this type, a separator begins each event (RFC 7464).
const typeSequence, recordSeparator = "application/json-seq", "\x1e"

// send writes events. It returns false if the client has disconnected.
func (e *eventStream) send(all []eventLine) bool {
	for _, t := range all {
		if e.header.Get("Content-Type") == typeSequence {
			t.line = append([]byte(recordSeparator), t.line...)
		}
		if _, err := e.w.Write(t.line); err != nil {
			return false
		}
	}
	return len(all) == 0 || e.out.Flush() == nil
}

// follow sends the events of the swarm after a raft index, and the engine's lines that are not in past. It returns when
// the engine's stream ends or the client disconnects.
func (e *eventStream) follow(ctx context.Context, j *journal.Journal, index uint64, lines <-chan []byte, past []eventLine) {
	seen := map[string]int{}
	for _, p := range past {
		seen[string(p.line)]++
	}
	for open := true; ; {
		entries, upTo, more := j.After(index)
		index = max(index, upTo)
		var events []eventLine
		for _, entry := range entries {
			events = append(events, e.encode(entry)...)
		}
		if !e.send(events) || !open {
			return
		}
		var line []byte
		select {
		case <-ctx.Done():
			return
		case <-more:
		case line, open = <-lines:
		}
		if seen[string(line)] > 0 {
			seen[string(line)]--
		} else if line != nil && !e.send([]eventLine{{line: line}}) {
			return
		}
	}
}

// readLines reads the lines of a stream until the stream or ctx ends. It sends the results of translate, except nil. join
// closes the stream and waits for the reader.
func readLines(ctx context.Context, body io.ReadCloser, translate func([]byte) []byte) (lines <-chan []byte, join func()) {
	ctx, cancel := context.WithCancel(ctx)
	out, done := make(chan []byte), make(chan struct{})
	go func() {
		defer close(done)
		defer close(out)
		events := bufio.NewReader(body)
		for {
			line, err := readEvent(events)
			if err != nil {
				return
			}
			if line = translate(bytes.TrimPrefix(line, []byte(recordSeparator))); line == nil {
				continue
			}
			select {
			case out <- append(line, '\n'):
			case <-ctx.Done():
				return
			}
		}
	}()
	return out, func() {
		cancel()
		_ = body.Close()
		<-done
	}
}
