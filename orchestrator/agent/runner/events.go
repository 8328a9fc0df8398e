package runner

import (
	"context"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
)

// event is a change of a container's state.
type event int

const (
	eventNone      event = iota
	eventInspect         // events may have been missed, so inspect the container
	eventHealthy         // the health check passes
	eventUnhealthy       // the health check has failed
	eventDied            // the process ended
)

// watch collects the events of one container until someone asks for them.
type watch struct {
	wake engine.Signal

	mu       sync.Mutex
	inspect  bool
	health   event
	died     bool
	code     int
	reported bool // eventUnhealthy was returned once
}

// next waits for the next event. Health events are returned once, eventDied every time.
func (w *watch) next(ctx context.Context) (event, error) {
	for {
		if e := w.take(); e != eventNone {
			return e, nil
		}
		select {
		case <-ctx.Done():
			return eventNone, ctx.Err()
		case <-w.wake:
		}
	}
}

func (w *watch) take() event {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.died:
		return eventDied
	case w.inspect:
		w.inspect = false
		return eventInspect
	case w.health == eventUnhealthy && w.reported:
		w.health = eventNone
	case w.health != eventNone:
		e := w.health
		w.health, w.reported = eventNone, e == eventUnhealthy
		return e
	}
	return eventNone
}

// reportUnhealthy marks eventUnhealthy as returned and reports whether this is the first time.
func (w *watch) reportUnhealthy() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	first := !w.reported
	w.reported = true
	return first
}

// inspectLater causes an eventInspect in a second.
func (w *watch) inspectLater() {
	time.AfterFunc(time.Second, func() { w.set(func(w *watch) { w.inspect = true }) })
}

func (w *watch) exitCode() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.code
}

func (w *watch) set(change func(*watch)) {
	w.mu.Lock()
	change(w)
	w.mu.Unlock()
	w.wake.Notify()
}

// hub passes the engine's events to the watches, by container ID.
type hub struct {
	mu      sync.Mutex
	watches map[string]*watch
}

// watch returns the watch of a container. If inspect is true, a new watch starts with
// eventInspect, because the container's state is not known.
func (h *hub) watch(id string, inspect bool) *watch {
	h.mu.Lock()
	defer h.mu.Unlock()
	w := h.watches[id]
	if w == nil {
		w = &watch{wake: make(chan struct{}, 1), inspect: inspect}
		h.watches[id] = w
	}
	return w
}

func (h *hub) forget(id string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.watches, id)
}

// inspectAll makes all watches inspect their containers after events may have been missed.
func (h *hub) inspectAll() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, w := range h.watches {
		w.set(func(w *watch) { w.inspect = true })
	}
}

func (h *hub) dispatch(m events.Message) {
	h.mu.Lock()
	w := h.watches[m.Actor.ID]
	h.mu.Unlock()
	if w == nil {
		return
	}
	switch {
	case m.Action == events.ActionDie:
		code, err := strconv.Atoi(m.Actor.Attributes["exitCode"])
		if err != nil {
			code = exitUnknown
		}
		w.set(func(w *watch) { w.died, w.code = true, code })
	case m.Action == events.ActionDestroy, m.Action == events.ActionUnPause:
		w.set(func(w *watch) { w.inspect = true })
	case m.Action == events.ActionHealthStatusHealthy:
		w.set(func(w *watch) { w.health, w.reported = eventHealthy, false })
	case m.Action == events.ActionHealthStatusUnhealthy:
		w.set(func(w *watch) { w.health = eventUnhealthy })
	case strings.HasPrefix(string(m.Action), string(events.ActionHealthStatus)):
		w.set(func(w *watch) { w.inspect = true })
	}
}

// followEvents keeps an event stream open. It reconnects after errors.
func (r *Runner) followEvents(ctx context.Context) error {
	backoff := tick.Backoff{Min: 50 * time.Millisecond, Max: 2 * time.Second}
	var copies sync.WaitGroup
	defer copies.Wait()
	for {
		// The engine sends its response before it subscribes to events. Starting a moment
		// earlier closes that gap, and duplicate events do no harm.
		since := time.Now().Add(-time.Second)
		if err := r.engine.Negotiate(ctx); err != nil { // the stream will fail, too
			r.log.Debug("cannot negotiate the API version", "error", err)
		}
		stream := r.engine.API().Events(ctx, client.EventsListOptions{
			Since: strconv.FormatInt(since.Unix(), 10),
			Filters: engine.TaskFilter().Add("type", string(events.ContainerEventType)).
				Add("event", string(events.ActionDie), string(events.ActionDestroy), string(events.ActionUnPause), string(events.ActionHealthStatus)),
		})
		err := r.dispatchEvents(stream, func() {
			backoff.Reset()
			copies.Go(func() { r.Kept.CatchUp(ctx) })
		})
		if ctx.Err() != nil {
			return ctx.Err()
		}
		delay := backoff.Next()
		r.log.Warn("engine event stream interrupted", "error", engine.Classify(err), "retry", delay)
		if !tick.Sleep(ctx, delay) {
			return ctx.Err()
		}
	}
}

// dispatchEvents dispatches events until the stream ends.
func (r *Runner) dispatchEvents(stream client.EventsResult, connected func()) error {
	select {
	case err := <-stream.Err: // not connected
		return err
	default:
	}
	connected()
	r.hub.inspectAll()
	for {
		select {
		case m := <-stream.Messages:
			r.hub.dispatch(m)
			if m.Action == events.ActionDie && r.taskOf(m.Actor.ID) != "" {
				r.Kept.Keep(keptContainer(m.Actor.ID, m.Actor.Attributes))
			}
		case err := <-stream.Err:
			return err
		}
	}
}
