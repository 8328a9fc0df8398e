package engine

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/moby/moby/api/types/events"

	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/limits"
)

// Inspecting an image takes the engine some 30 ms, and a deploy needs it for each service. Asking for its events takes one.

const (
	// responseMemory limits the effect of a restart of the engine, which loses its events.
	responseMemory = 2 * time.Second
	// keptEvents is the number of events that the engine remembers.
	keptEvents = 256
)

type response struct {
	body  json.RawMessage
	asked time.Time
}

// getRecent is Get for a description of an image or of the engine. It repeats a recent response if the engine has changed neither since.
func (e *Engine) getRecent(ctx context.Context, path string, v any) error {
	e.mu.Lock()
	r := e.responses[path]
	e.mu.Unlock()
	if time.Since(r.asked) > responseMemory || !e.unchangedSince(ctx, r.asked) {
		r = response{asked: time.Now()}
		if err := e.Get(ctx, path, &r.body); err != nil {
			return err
		}
		e.mu.Lock()
		e.responses[path] = r
		limits.EvictOldest(e.responses, limits.Lookups, func(r response) time.Time { return r.asked })
		e.mu.Unlock()
	}
	return json.Unmarshal(r.body, v)
}

// unchangedSince reports whether the engine is known to have had no event of an image or of itself since a time.
func (e *Engine) unchangedSince(ctx context.Context, since time.Time) bool {
	if version, _, err := e.Versions(ctx); err != nil || version.Less(wire.V(1, 46)) { // builds had no event before
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	stamp := func(t time.Time) string { return fmt.Sprintf("%d.%09d", t.Unix(), t.Nanosecond()) }
	body, err := e.Open(ctx, "/events?since="+stamp(since)+"&until="+stamp(time.Now()))
	if err != nil {
		return false
	}
	defer body.Close()
	dec := json.NewDecoder(body)
	for range keptEvents {
		var event struct{ Type events.Type }
		if err := dec.Decode(&event); err != nil || event.Type == events.ImageEventType || event.Type == events.DaemonEventType {
			return errors.Is(err, io.EOF)
		}
	}
	return false
}
