package storage

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/features/web/storage/message"
)

func TestErrEndsWhenTheManagerAccepts(t *testing.T) {
	var accepts atomic.Bool
	meshd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case !accepts.Load():
			http.Error(w, `{"Message": "not allowed"}`, http.StatusForbidden)
		case r.URL.Path == message.PathWatch:
			_, _ = w.Write([]byte(`{"All": true, "Index": 7}`))
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		}
	}))
	defer meshd.Close()
	s := New(Config{Logger: slog.New(slog.DiscardHandler), Dial: func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", meshd.Listener.Addr().String())
	}})
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		s.Run(ctx)
	}()
	until := func(what string, holds func(error) bool) {
		t.Helper()
		for end := time.Now().Add(time.Minute); !holds(s.Err()); time.Sleep(time.Millisecond) {
			if time.Now().After(end) {
				t.Fatalf("not in time: %s; the error is %v", what, s.Err())
			}
		}
	}
	until("the manager's error", func(err error) bool { return err != nil && strings.Contains(err.Error(), "not allowed") })
	accepts.Store(true)
	until("no error", func(err error) bool { return err == nil })
	cancel()
	<-ended
}
