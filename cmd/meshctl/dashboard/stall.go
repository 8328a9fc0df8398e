package dashboard

import (
	"net/http"
	"time"
)

// writeTimeout is how long a write to a client may block. Streams may be idle for longer.
const writeTimeout = 60 * time.Second

// stallWriter disconnects clients that do not read.
type stallWriter struct {
	http.ResponseWriter
	conn *http.ResponseController
}

// withWriteTimeout returns a writer that enforces writeTimeout, and a function to call at the end of the request.
func withWriteTimeout(w http.ResponseWriter) (http.ResponseWriter, func()) {
	s := &stallWriter{w, http.NewResponseController(w)}
	s.conn.SetWriteDeadline(time.Time{}) // clear the deadline left by the connection's previous request
	return s, func() { s.conn.SetWriteDeadline(time.Now().Add(writeTimeout)) }
}

// Write implements http.ResponseWriter.
func (s *stallWriter) Write(p []byte) (int, error) {
	s.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
	return s.ResponseWriter.Write(p)
}

// FlushError flushes buffered data to the client. http.ResponseController calls it.
func (s *stallWriter) FlushError() error {
	defer s.conn.SetWriteDeadline(time.Time{})
	return s.conn.Flush()
}

// Unwrap returns the underlying writer, for http.ResponseController and the WebSocket library.
func (s *stallWriter) Unwrap() http.ResponseWriter { return s.ResponseWriter }
