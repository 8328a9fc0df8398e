package dashboard

import (
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/hide"
)

const (
	// pingInterval is the time after which a silent stream sends a comment, so that both sides notice a lost connection.
	pingInterval = 3 * time.Second
	// sendTimeout limits the time until a client has taken an event. Browsers that are suspended keep their connection.
	sendTimeout = time.Minute
)

// eventStream sends server-sent events to a browser.
type eventStream struct {
	out  *http.ResponseController
	to   io.Writer
	gzip *gzip.Writer // nil if the client does not accept it
}

// newEventStream writes the header of the response.
func newEventStream(w http.ResponseWriter, r *http.Request) *eventStream {
	s := &eventStream{out: http.NewResponseController(w), to: w}
	h := w.Header()
	h.Set("Content-Type", "text/event-stream")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Vary", "Accept-Encoding")
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		h.Set("Content-Encoding", "gzip")
		s.gzip, _ = gzip.NewWriterLevel(w, gzip.BestSpeed) // the level is valid
		s.to = s.gzip
	}
	s.to = hide.JSON(s.to, access.UserOf(r.Context()))
	w.WriteHeader(http.StatusOK)
	return s
}

// send sends an event with data in JSON.
func (s *eventStream) send(event string, data any) error {
	text, err := json.Marshal(data)
	if err != nil {
		return err
	}
	return s.write("event: %s\ndata: %s\n\n", event, text)
}

func (s *eventStream) ping() error { return s.write(":\n\n") }

func (s *eventStream) write(format string, args ...any) error {
	_ = s.out.SetWriteDeadline(time.Now().Add(sendTimeout)) // not supported by writers of some tests
	if _, err := fmt.Fprintf(s.to, format, args...); err != nil {
		return err
	}
	if s.gzip != nil {
		if err := s.gzip.Flush(); err != nil {
			return err
		}
	}
	return s.out.Flush()
}

// close ends the response. The server may use the connection for further requests.
func (s *eventStream) close() {
	if s.gzip != nil {
		_ = s.gzip.Close() // fails if the client has disconnected
	}
	_ = s.out.SetWriteDeadline(time.Time{})
}
