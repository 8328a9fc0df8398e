package rpc

import (
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/certs"
)

// receiver is the other end of a stream. It accepts data unless it is stuck.
type receiver struct {
	stuck    bool
	deadline chan struct{} // closed when the deadline is set
}

func (*receiver) Header() http.Header { return http.Header{} }
func (*receiver) WriteHeader(int)     {}
func (r *receiver) Write(b []byte) (int, error) {
	if r.stuck {
		<-r.deadline
		return 0, os.ErrDeadlineExceeded
	}
	return len(b), nil
}
func (*receiver) FlushError() error { return nil }
func (r *receiver) SetWriteDeadline(at time.Time) error {
	if at.Before(time.Now()) {
		close(r.deadline)
	}
	return nil
}

// A stream ends if its receiver accepts no data for too long, but not because nothing is sent.
func TestSenderTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &receiver{deadline: make(chan struct{})}
		s := NewSender(r)
		for range 2 {
			if err := s.Send("taken"); err != nil {
				t.Fatal(err)
			}
			time.Sleep(10 * s.Timeout)
		}
		select {
		case <-r.deadline:
			t.Error("an idle stream was closed")
		default:
		}
		r.stuck = true
		began := time.Now()
		if err := s.Send("not taken"); err == nil || time.Since(began) != s.Timeout {
			t.Errorf("got %v after %s", err, time.Since(began))
		}
	})
}

func TestSenderEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &receiver{stuck: true, deadline: make(chan struct{})}
		s, began := NewSender(r), time.Now()
		time.AfterFunc(s.Timeout/10, s.End)
		if err := s.Send("not taken"); err == nil || time.Since(began) != s.Timeout/10 {
			t.Errorf("blocked message: %v after %s", err, time.Since(began))
		}
		if err := s.Send("too late"); err == nil {
			t.Error("a message was sent after End")
		}
		NewSender(r).End() // would close the channel again if it set a deadline
	})
}

// OnPart reports progress while a large message arrives.
func TestOnPart(t *testing.T) {
	r := newRig(t)
	arrived := make(chan struct{})
	r.server.Handle("/large", func(w http.ResponseWriter, _ *http.Request) {
		half := strings.Repeat("x", 1<<20)
		s := NewSender(w)
		noError(t, s.SendEncoded(Encoded(`{"Text":"`+half)))
		select {
		case <-arrived: // before the message is complete
		case <-time.After(time.Minute):
			t.Error("OnPart was not called for the first half")
		}
		noError(t, s.SendEncoded(Encoded(half+"\"}\n")))
	}, certs.RoleWorker)
	stream, err := r.worker.Open(t.Context(), r.addr, "/large", nil)
	noError(t, err)
	defer stream.Close()
	stream.OnPart(sync.OnceFunc(func() { close(arrived) }))
	var m note
	noError(t, stream.Next(&m))
	if len(m.Text) != 2<<20 {
		t.Errorf("%d bytes", len(m.Text))
	}
}
