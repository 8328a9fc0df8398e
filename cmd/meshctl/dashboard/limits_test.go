package dashboard

import (
	"bytes"
	"crypto/tls"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/net/http2"
)

// busyAPI is an API whose handler blocks until release is closed.
type busyAPI struct {
	*api
	began, release chan struct{}
}

func newBusyAPI(t *testing.T, pattern string) busyAPI {
	a := busyAPI{newAPI(t), make(chan struct{}, maxRequests), make(chan struct{})}
	a.HandleFunc(pattern, func(http.ResponseWriter, *http.Request) {
		a.began <- struct{}{}
		<-a.release
	})
	return a
}

// expect sends concurrent requests and checks how many of them reach the API before any completes.
func (a busyAPI) expect(b *browser, path string, requests, want int) {
	b.t.Helper()
	var all sync.WaitGroup
	for range requests {
		all.Go(func() { b.call("GET", path, "") })
	}
	for range want {
		<-a.began
	}
	select {
	case <-a.began:
		b.t.Errorf("GET %s: more than %d requests at a time", path, want)
	case <-time.After(200 * time.Millisecond):
	}
	close(a.release)
	all.Wait()
}

// The page's files need no login, and each request uses a connection to the manager.
func TestRequestsForThePageAreLimited(t *testing.T) {
	a := newBusyAPI(t, "GET /mesh/dashboard/app.js")
	_, address := a.serve(t, func(c *Config) { c.Users = team(t) })
	a.expect(newBrowser(t, address), "/app.js", pagesAtOnce+5, pagesAtOnce)
}

// The API holds a whole list in memory until the client has read it.
func TestListsForViewersAreLimited(t *testing.T) {
	const requests = readsAtOnce + 5
	for _, c := range []struct {
		user, path string
		want       int
	}{{"vic", "/tasks", readsAtOnce}, {"vic", "/services/web/logs", requests}, {"ann", "/tasks", requests}} {
		a := newBusyAPI(t, "GET "+c.path)
		_, address := a.serve(t, func(c *Config) { c.Users = team(t) })
		b := newBrowser(t, address)
		b.login(c.user, password)
		a.expect(b, "/api"+c.path, requests, c.want)
	}
}

// The server announces its stream limit in the first HTTP/2 frame, and enforces it.
func TestRequestsOnAConnectionAreLimited(t *testing.T) {
	encryption, _, err := OwnCertificate(t.TempDir() + "/certificate.pem")
	if err != nil {
		t.Fatal(err)
	}
	_, address := newAPI(t).serve(t, func(c *Config) { c.Users, c.TLS = team(t), encryption })
	conn, err := tls.Dial("tcp", strings.TrimPrefix(address, "https://"), &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_, _ = io.WriteString(conn, http2.ClientPreface)
	frames := http2.NewFramer(conn, conn)
	_ = frames.WriteSettings()
	first, err := frames.ReadFrame()
	if err != nil {
		t.Fatal(err)
	}
	settings, ok := first.(*http2.SettingsFrame)
	if !ok {
		t.Fatalf("the first frame is %v", first)
	}
	if streams, _ := settings.Value(http2.SettingMaxConcurrentStreams); streams != maxStreams {
		t.Errorf("%d requests at a time, want %d", streams, maxStreams)
	}
}

func TestUntrustedClientsDoNotFillTheLog(t *testing.T) {
	var log bytes.Buffer
	_, address := newAPI(t).serve(t, func(c *Config) { c.Users, c.Log = team(t), slog.New(slog.NewTextHandler(&log, nil)) })
	b := newBrowser(t, address)
	began := time.Now()
	for range 4 * loginBurst {
		b.login(strings.Repeat("x", maxLogin/2), "wrong")
	}
	text, intervals := log.String(), int(time.Since(began)/loginInterval)
	limited, rejected := strings.Count(text, "too many login attempts"), strings.Count(text, "login rejected")
	if limited < 1 || limited > 1+intervals || rejected < loginBurst || rejected > loginBurst+intervals || len(text) > 10_000 {
		t.Errorf("%d bytes: %.2000s", len(text), text)
	}
}
