package main

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// A client loses no line when its server shuts down gracefully, and notices when it does not.
func TestChat(t *testing.T) {
	ctx, end := context.WithCancel(t.Context())
	defer end()
	open := &chats{ctx: ctx}
	s := httptest.NewServer(http.HandlerFunc(open.serve))
	defer s.Close()
	c := &chat{url: s.URL, timeout: time.Minute}
	say := func() error {
		limited, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := c.call(limited)
		return err
	}
	for i := range 6 {
		if i == 3 {
			end()
		}
		if err := say(); err != nil {
			t.Fatalf("line %d: %v", i+1, err)
		}
	}
	for c.conn != nil { // until the client has received the shutdown notice
		if err := say(); err != nil {
			t.Fatal(err)
		}
	}
	open.wait(t.Context())

	open.ctx = t.Context()
	if err := say(); err != nil {
		t.Fatal(err)
	}
	c.conn.Close()
	if err := say(); err == nil || !strings.HasPrefix(err.Error(), "broke ") {
		t.Errorf("on a connection that was lost: %v", err)
	}
}
