package rpc

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"
)

// Sizes of the buffers that streams read from. A manager has a Receiver for each node, and their messages are small.
const streamBuffer, receiverBuffer = 64 << 10, 4 << 10

// Stream receives the messages of an Open. Next must not be called concurrently. Close may be
// called at any time.
type Stream struct {
	limit     int // maximum size of a message in bytes
	body      io.ReadCloser
	r         *bufio.Reader
	cancel    context.CancelFunc
	connError func(error) error
	onPart    func()                         // may be nil
	check     func(text []byte, v any) error // checks a message before it is decoded into v; may be nil
}

func newStream(limit, buffer int, body io.ReadCloser, cancel context.CancelFunc, broken func(error) error) *Stream {
	return &Stream{limit: limit, body: body, r: bufio.NewReaderSize(body, buffer), cancel: cancel, connError: broken}
}

// OnPart makes Next call fn for each part of a large message, except the last. It must be called
// before the first Next.
func (s *Stream) OnPart(fn func()) { s.onPart = fn }

// Next waits for a message and decodes it. It returns io.EOF after the other side has closed the
// stream.
func (s *Stream) Next(v any) error {
	line, err := s.line()
	if err != nil {
		return err
	}
	if s.check != nil {
		if err := s.check(line, v); err != nil {
			return err
		}
	}
	if err := json.Unmarshal(line, v); err != nil {
		return fmt.Errorf("rpc: read message: %w", err)
	}
	return nil
}

// Close ends the stream.
func (s *Stream) Close() error {
	s.cancel()
	return s.body.Close()
}

func (s *Stream) line() ([]byte, error) {
	var whole []byte
	for {
		part, err := s.r.ReadSlice('\n')
		whole = append(whole, part...)
		switch {
		case len(whole) > s.limit+1:
			return nil, fmt.Errorf("rpc: message is larger than %d bytes", s.limit)
		case err == nil:
			return whole, nil
		case errors.Is(err, bufio.ErrBufferFull):
			if s.onPart != nil {
				s.onPart()
			}
		case errors.Is(err, io.EOF) && len(whole) == 0:
			return nil, io.EOF
		default:
			return nil, s.connError(err)
		}
	}
}

// NewReceiver accepts the stream of an OpenSink. The stream ends with the request's context. The
// handler must close it. If a node opens too many streams at a time, the error is
// errdefs.ErrUnavailable.
func NewReceiver(w http.ResponseWriter, r *http.Request) (*Stream, error) {
	c, limited := r.Context().Value(callKey{}).(*call)
	if limited {
		if err := c.reserve(int64(c.limits.message)); err != nil {
			Fail(w, err)
			return nil, err
		}
	}
	ctl := http.NewResponseController(w)
	w.WriteHeader(http.StatusOK)
	if err := ctl.Flush(); err != nil {
		return nil, err
	}
	ctx, interrupted := r.Context(), make(chan struct{})
	// The end of the context does not interrupt a read.
	stop := context.AfterFunc(ctx, func() {
		defer close(interrupted)
		ctl.SetReadDeadline(time.Now())
	})
	end := func() {
		if !stop() {
			<-interrupted // the handler must not return before that
		}
	}
	s := newStream(limitsOf(r).message, receiverBuffer, r.Body, end, func(err error) error {
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		return err
	})
	if limited {
		s.check = c.messageChecker()
	}
	return s, nil
}

// messageChecker returns a function that checks the messages of a stream. The stream has reserved
// memory for one message. If a message with many elements needs more, the function reserves that
// until the next message.
func (c *call) messageChecker() func(text []byte, v any) error {
	beyond := int64(0)
	return func(text []byte, v any) error {
		if c.conn != nil {
			c.conn.countBytes(messageCost)
		}
		c.release(beyond)
		beyond = 0
		size, err := c.limits.elementsSize(text, v)
		if err != nil {
			return err
		}
		held := c.reserved
		if more := int64(len(text)) + size - int64(c.limits.message); more > 0 {
			err = c.reserve(more)
		}
		beyond = c.reserved - held
		return err
	}
}

// Sink sends the messages of an OpenSink. Send must not be called concurrently.
type Sink struct {
	w         *io.PipeWriter
	answer    io.ReadCloser
	cancel    context.CancelFunc
	connError func(error) error
}

// Send writes a message to the connection. It fails if the stream has ended. Messages sent
// shortly before that may not have arrived.
func (s *Sink) Send(v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("rpc: encode message: %w", err)
	}
	if _, err := s.w.Write(append(data, '\n')); err != nil {
		return s.connError(err)
	}
	return nil
}

// Close ends the stream.
func (s *Sink) Close() error {
	s.cancel()
	return errors.Join(s.w.Close(), s.answer.Close())
}
