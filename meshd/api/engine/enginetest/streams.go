package enginetest

import (
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/moby/moby/api/types/events"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/wire"
)

// stream handles /events. It sends Past if requested, and then Events.
func (e *Engine) stream(w http.ResponseWriter, r *http.Request) {
	since, errSince := wire.ParseEventTime(r.URL.Query().Get("since"))
	until, errUntil := wire.ParseEventTime(r.URL.Query().Get("until"))
	_, errFilters := wire.DecodeFilters(r.URL.Query().Get("filters"))
	err := errors.Join(errSince, errUntil, errFilters)
	if err == nil && !until.IsZero() && until.Before(since) {
		err = errors.New("`since` time cannot be after `until` time")
	}
	if err != nil {
		wire.ReplyError(w, fault.Invalid("invalid since, until or filters: %v", err))
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusOK)
	flush := http.NewResponseController(w)
	_ = flush.Flush()
	for _, text := range e.Past {
		var m events.Message
		if err := json.Unmarshal([]byte(text), &m); err != nil {
			panic(err)
		}
		at := time.Unix(0, m.TimeNano)
		if (!since.IsZero() || !until.IsZero()) && !at.Before(since) && (until.IsZero() || !at.After(until)) {
			_, _ = io.WriteString(w, text+"\n")
		}
	}
	_ = flush.Flush()
	if !until.IsZero() && until.Before(time.Now()) {
		return
	}
	for {
		select {
		case <-r.Context().Done():
			return
		case text, open := <-e.Events:
			if !open {
				return
			}
			_ = json.NewEncoder(w).Encode(json.RawMessage(text))
			_ = flush.Flush()
		}
	}
}

// hijack acts as a process that a client runs with exec. It reads its input until the client closes its half of the
// connection, and writes the input in upper case.
func (e *Engine) hijack(w http.ResponseWriter, r *http.Request) {
	conn := e.upgrade(w, r)
	if conn == nil {
		return
	}
	defer conn.Close()
	in, _ := io.ReadAll(conn)
	_, _ = io.WriteString(conn, strings.ToUpper(string(in)))
}

// upgrade reads the request and upgrades the connection as exec does, and writes a first line.
func (e *Engine) upgrade(w http.ResponseWriter, r *http.Request) net.Conn {
	_, _ = io.Copy(io.Discard, r.Body) // otherwise a body that arrives after the headers would count as input
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return nil
	}
	_, _ = io.WriteString(conn, "HTTP/1.1 101 UPGRADED\r\nContent-Type: application/vnd.docker.raw-stream\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\nhello\n")
	return conn
}
