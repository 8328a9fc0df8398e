package rpc

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"
)

// Validator is implemented by requests that limit their own fields.
type Validator interface {
	// Validate returns an errdefs.ErrInvalidArgument that names the invalid field.
	Validate() error
}

// Read decodes the body of a request within the limits of its caller's role. If v is a Validator,
// Read validates it.
func Read(r *http.Request, v any) error {
	data, err := readBody(r)
	if err != nil {
		return err
	}
	if err := reserveElements(r, data, v); err != nil {
		return err
	}
	if err := json.Unmarshal(data, v); err != nil {
		return Errorf(errdefs.ErrInvalidArgument, "read request: %.500s", err) // the error may quote the request
	}
	if checked, ok := v.(Validator); ok {
		return checked.Validate()
	}
	return nil
}

// Reply sends the answer to a request. If v is nil, the answer is empty.
func Reply(w http.ResponseWriter, v any) {
	if v == nil {
		v = struct{}{}
	}
	data, err := json.Marshal(v)
	if err == nil && len(data) > maxBody {
		err = errors.New("response too large")
	}
	if err != nil {
		Fail(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Write(data) // the caller detects errors
}

// Fail answers a request with an error: its text and its errdefs class.
func Fail(w http.ResponseWriter, err error) {
	c := classOf(err)
	data, merr := json.Marshal(errorReply{Class: c.name, Message: fmt.Sprintf("%.*s", maxErrorText, err)})
	if merr != nil {
		data = []byte(`{}`)
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(c.status)
	w.Write(data) // the caller detects errors
}

// Encoded is an encoded message, which can be sent to many streams.
type Encoded []byte

// Encode encodes a message.
func Encode(v any) (Encoded, error) {
	data, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	return append(data, '\n'), checkSize(len(data))
}

func checkSize(size int) error {
	if size > MaxMessage {
		return Errorf(errdefs.ErrResourceExhausted, "a message of %d bytes is too large for the stream, which takes %d", size, MaxMessage)
	}
	return nil
}

// Sender writes the messages of a stream. It is safe for concurrent use.
type Sender struct {
	// Timeout is how long the receiver may accept no data. The default is ten seconds. It must
	// not be changed after the first message.
	Timeout time.Duration

	mu  sync.Mutex // held while a message is written
	w   http.ResponseWriter
	ctl *http.ResponseController
	// timer ends the stream. It rarely fires, and costs less than a deadline, which the
	// connection's other goroutine would have to set and clear.
	timer *time.Timer

	stateMu sync.Mutex // protects the fields below, because the server may reuse w after its handler has returned
	writing bool
	ended   bool
}

// errEnded is returned by a Sender after End.
var errEnded = errors.New("the stream has ended")

// NewSender starts a stream as the answer to a request.
func NewSender(w http.ResponseWriter) *Sender {
	w.Header().Set("Content-Type", "application/x-ndjson")
	return &Sender{w: w, ctl: http.NewResponseController(w), Timeout: sendTimeout}
}

// Send writes and flushes one message. It fails if the receiver has disconnected or has accepted
// no data for too long. The stream has then ended.
func (s *Sender) Send(v any) error {
	line, err := Encode(v)
	if err != nil {
		return err
	}
	return s.SendEncoded(line)
}

// SendEncoded is like Send for an encoded message.
func (s *Sender) SendEncoded(line Encoded) error {
	return s.SendParts(Parts{list: []part{{data: line}}, size: len(line)})
}

// SendParts is like Send for an encoded message in parts. It ends with a newline.
func (s *Sender) SendParts(p Parts) error {
	if err := checkSize(p.size - len("\n")); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.setTimer(false)
	if err := p.writeTo(timedWriter{s}); err != nil {
		return err
	}
	return s.ctl.Flush()
}

// timedWriter writes a message in parts, and the timeout applies to each.
type timedWriter struct{ *Sender }

// Write implements io.Writer.
func (w timedWriter) Write(data []byte) (written int, err error) {
	for part := range slices.Chunk(data, sendPart) {
		if !w.setTimer(true) {
			return written, errEnded
		}
		n, err := w.w.Write(part)
		if written += n; err != nil {
			return written, err
		}
	}
	return written, nil
}

// setTimer starts or stops the timer for a write. It returns false if the stream has ended.
func (s *Sender) setTimer(writing bool) bool {
	s.stateMu.Lock()
	s.writing = writing && !s.ended
	ended := s.ended
	s.stateMu.Unlock()
	switch {
	case ended || !writing:
		if s.timer != nil {
			s.timer.Stop()
		}
	case s.timer == nil:
		s.timer = time.AfterFunc(s.Timeout, s.expire)
	default:
		s.timer.Reset(s.Timeout)
	}
	return !ended
}

// End interrupts a message that is being written and makes later ones fail. It may be called at
// any time, also after the request's handler has returned.
func (s *Sender) End() {
	s.stateMu.Lock()
	s.ended = true
	s.stateMu.Unlock()
	s.expire()
}

// expire interrupts the current write.
func (s *Sender) expire() {
	s.stateMu.Lock()
	defer s.stateMu.Unlock()
	if s.writing {
		s.ctl.SetWriteDeadline(time.Now().Add(-time.Second)) // if w does not support deadlines, only the end of the connection helps
	}
}
