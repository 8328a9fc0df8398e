package logs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
)

var errNodeTimeout = errors.New("the node does not respond")

// read reads the lines of a task from its node.
func (c Collector) read(ctx context.Context, t *store.Task, o Options, line func(Line) error) error {
	responded, err := c.calls.begin(ctx, t.NodeID)
	if err != nil {
		return err
	}
	defer responded()
	if o.Follow {
		return c.readAlive(ctx, t, o, responded, line)
	}
	return withTimeout(ctx, lineTimeout, errNodeTimeout, line, func(ctx context.Context, line func(Line) error) error {
		return c.readAlive(ctx, t, o, responded, line)
	})
}

// readAlive passes on the lines of a task as long as its node sends messages.
func (c Collector) readAlive(ctx context.Context, t *store.Task, o Options, responded func(), line func(Line) error) error {
	consume := func(it item) error {
		switch {
		case it.wait != nil:
			return it.wait()
		case it.Line == nil:
			return nil
		}
		return line(*it.Line)
	}
	return withTimeout(ctx, cmp.Or(c.NodeTimeout, nodeTimeout), errNodeTimeout, consume, func(ctx context.Context, got func(item) error) error {
		return c.items(ctx, t, o, responded, got)
	})
}

// withTimeout calls produce, which passes values to consume. It cancels produce and returns the
// error timedOut if there is no value within timeout. The time that consume takes does not
// count.
func withTimeout[T any](ctx context.Context, timeout time.Duration, timedOut error, consume func(T) error, produce func(context.Context, func(T) error) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watchdog := time.AfterFunc(timeout, func() { cancel(timedOut) })
	defer watchdog.Stop()
	err := produce(ctx, func(v T) error {
		watchdog.Stop()
		defer watchdog.Reset(timeout)
		return consume(v)
	})
	if err != nil && errors.Is(context.Cause(ctx), timedOut) {
		return timedOut
	}
	return err
}

// items passes on the messages of a task's node until the end of the stream.
func (c Collector) items(ctx context.Context, t *store.Task, o Options, responded func(), got func(item) error) error {
	url := fmt.Sprintf("http://%s%s?%s", t.NodeID, strings.Replace(strings.TrimPrefix(pattern, "GET "), "{task}", t.ID, 1), o.query())
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	return c.receive(req, responded, got)
}

// receive sends a request to a node, and passes on the messages of the response.
func (c Collector) receive(req *http.Request, responded func(), got func(item) error) error {
	resp, err := c.Nodes.RoundTrip(req)
	responded()
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 4<<10)) // best effort
		return fmt.Errorf("%w: %s", tunnel.StatusError(resp), strings.TrimSpace(string(text)))
	}
	in := newLimitedReader(req.Context(), resp.Body, c.largeMessages, got)
	defer in.next()
	for dec := tunnel.NewDecoder(in, cmp.Or(c.maxMessage, maxItem)); ; in.next() {
		var it item
		err := dec.Decode(&it)
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return fmt.Errorf("connection to the node lost: %w", err)
		case it.Gone:
			return ErrGone
		case it.Error != "":
			return errors.New(it.Error)
		}
		if err := got(it); err != nil {
			return err
		}
	}
}
