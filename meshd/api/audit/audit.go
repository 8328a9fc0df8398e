// Package audit writes the API's audit log.
package audit

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/label/redact"
)

// Log writes one JSON line for each audited request after it has ended: the client, the request and
// the result. Bodies and queries are left out because they may contain secrets. The name of a new
// object is the only exception.
type Log struct {
	mu     sync.Mutex
	out    io.Writer
	errors *slog.Logger
	// strangers limits the lines about clients that neither have a valid credential nor get one.
	strangers *rate.Limiter
}

// New returns an audit log that writes to out. It reports write errors to log.
func New(out io.Writer, log *slog.Logger) *Log {
	return &Log{out: out, errors: log, strangers: rate.NewLimiter(rate.Every(time.Minute), 20)}
}

// Entry is a line of the audit log.
type Entry struct {
	Time time.Time `json:"time"` // the start of the request
	Who  Peer      `json:"who"`
	// Request is the request's ID, which is also in meshd's log and in the response.
	Request string `json:"request"`
	Method  string `json:"method"`
	Path    string `json:"path"` // without the API's version
	Name    string `json:"name,omitempty"`
	Status  int    `json:"status"`
	// Error is the error text that the client got, without passwords.
	Error   string  `json:"error,omitempty"`
	Seconds float64 `json:"seconds"`
}

// sensitiveReads matches the paths, without the version, of GET requests that are audited because
// their responses contain secrets: the join tokens (/swarm), the unlock key, the data of configs,
// files and streams of containers, and backups.
//
// Other GET requests are not audited:
//   - /secrets never returns the data of a secret, and /services never returns registry credentials.
//   - /services, /tasks and /containers return environment variables. But every client that waits for
//     a service reads them several times a second, so that the log would contain little else.
//     Passwords belong in secrets, which these paths do not return.
//   - Programs write logs for others to read, and log collectors follow them all the time.
//   - Images come from registries, which have their own access logs.
var sensitiveReads = regexp.MustCompile(`^/(swarm(/unlockkey)?|mesh/backup|(mesh/drafts/[^/]+/)?configs(/.*)?|containers/.*/(archive|export|attach/ws))$`)

// audited reports whether a request is written to the audit log, because it may change something or
// return a secret. path is without the version.
func audited(method, path string) bool {
	switch method {
	case http.MethodGet:
		return sensitiveReads.MatchString(path)
	case http.MethodHead, http.MethodOptions:
		return false
	}
	return !strings.HasPrefix(path, "/mesh/runs/") || !strings.HasSuffix(path, "/renew") // a heartbeat
}

// Record calls serve to handle the request, and then writes it to the log if it is audited. A nil Log
// only calls serve.
func (a *Log) Record(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
	_, path, _ := wire.SplitVersion(r.URL.Path)
	if a == nil || !audited(r.Method, path) {
		serve(w, r)
		return
	}
	e := Entry{Time: time.Now().UTC(), Who: PeerOf(r), Request: w.Header().Get(RequestID), Method: r.Method, Path: path, Name: r.URL.Query().Get("name")}
	body := &bodyRecorder{ReadCloser: r.Body}
	if e.Name == "" && strings.HasSuffix(path, "/create") {
		r.Body = body
	}
	response := &responseRecorder{ResponseWriter: w, status: http.StatusOK}
	defer func() {
		var created struct{ Name string }
		if json.Unmarshal(body.data.Bytes(), &created) == nil && created.Name != "" {
			e.Name = created.Name
		}
		e.Name = cmp.Or(w.Header().Get(Object), e.Name)
		e.Status, e.Seconds = response.status, time.Since(e.Time).Seconds()
		if e.Status >= http.StatusBadRequest {
			e.Error = response.message()
		}
		if w.Header().Get(Object) != "" || access.UserOf(r.Context()).Role.Valid() || a.strangers.Allow() {
			a.write(e)
		}
	}()
	serve(response, r)
}

func (a *Log) write(e Entry) {
	e.Method, e.Path, e.Name, e.Error = clip(e.Method), clip(e.Path), clip(e.Name), clip(redact.Text(e.Error))
	line, err := json.Marshal(e)
	if err == nil {
		a.mu.Lock()
		_, err = a.out.Write(append(line, '\n'))
		a.mu.Unlock()
	}
	if err != nil {
		a.errors.Error("writing to the audit log failed", "method", e.Method, "path", e.Path, "error", err)
	}
}

const (
	// recordLimit is the maximum size of the recorded part of a body, in bytes. It is enough for the
	// largest config with its labels. The JSON of a larger body would be cut off, and the object's name lost.
	recordLimit = 2 << 20
	// MaxText is the maximum size of a text in the log, in bytes. Valid names are shorter.
	MaxText = 4 << 10
)

// clip returns the first MaxText bytes of a text from a client.
func clip(text string) string { return strings.ToValidUTF8(text[:min(len(text), MaxText)], "") }

// bodyRecorder is a request body that keeps a copy of the first recordLimit bytes that are read.
type bodyRecorder struct {
	io.ReadCloser
	data bytes.Buffer
}

func (b *bodyRecorder) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.data.Write(p[:min(n, recordLimit-b.data.Len())])
	return n, err
}

// responseRecorder records the status of a response and, for errors, its body.
type responseRecorder struct {
	http.ResponseWriter
	status int
	body   bytes.Buffer
}

// Unwrap returns the original writer to http.ResponseController.
func (rr *responseRecorder) Unwrap() http.ResponseWriter { return rr.ResponseWriter }

// Hijack implements http.Hijacker.
func (rr *responseRecorder) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	rr.status = http.StatusSwitchingProtocols
	return http.NewResponseController(rr.ResponseWriter).Hijack()
}

// WriteHeader implements http.ResponseWriter.
func (rr *responseRecorder) WriteHeader(status int) {
	rr.status = status
	rr.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter.
func (rr *responseRecorder) Write(p []byte) (int, error) {
	if rr.status >= http.StatusBadRequest {
		rr.body.Write(p[:min(len(p), recordLimit-rr.body.Len())])
	}
	return rr.ResponseWriter.Write(p)
}

// message returns the text of an error response, or "" if it is not in the API's format.
func (rr *responseRecorder) message() string {
	var m struct{ Message string }
	_ = json.Unmarshal(rr.body.Bytes(), &m)
	return m.Message
}

// RequestID is the response header with the request's ID.
const RequestID = "X-Request-Id"

// Object is the response header with the name of an object that the handler has chosen. It becomes the Name of the entry.
const Object = "Mesh-Object"
