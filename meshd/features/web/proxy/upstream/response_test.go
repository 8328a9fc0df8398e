package upstream

import (
	"bufio"
	"net/http"
	"reflect"
	"strings"
	"testing"

	"github.com/meshd/meshd/meshd/features/web/proxy/http1"
)

// FuzzResponses compares parseUsual with http.ReadResponse.
func FuzzResponses(f *testing.F) {
	const ok = "HTTP/1.1 200 OK\r\n"
	for _, text := range []string{
		ok + "Content-Length: 2\r\n\r\nok", ok + "Content-Length: 2\r\n\r\nok more", ok + "Content-Length: 0\r\n\r\n", ok + "Content-Length: 3\r\n\r\nok", ok + "\r\nok",
		ok + "content-length: 2\r\nset-cookie: a\r\nSet-Cookie:  b \r\nDate: \r\nConnection: Keep-Alive\r\n\r\nok", "HTTP/1.1 404\r\nContent-Length: 2\r\n\r\nok", "HTTP/1.1 999 \r\nContent-Length: 2\r\n\r\nok",
		ok + "Content-Length: 2\r\nContent-Length: 2\r\n\r\nok", ok + "Content-Length: 2\r\nContent-Length: 3\r\n\r\nok?", ok + "Content-Length: +2\r\n\r\nok", ok + "Content-Length: 2, 2\r\n\r\nok", ok + "Content-Length: 02\r\n\r\nok",
		ok + "Content-Length: 2\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n", ok + "Content-Length: 2\r\nConnection: close\r\n\r\nok", ok + "Content-Length: 2\r\nPragma: no-cache\r\n\r\nok", ok + "Content-Length: 2\r\nTrailer: a\r\n\r\nok",
		ok + "A: b\r\n c\r\nContent-Length: 2\r\n\r\nok", ok + " A: b\r\nContent-Length: 2\r\n\r\nok", ok + "A : b\r\nContent-Length: 2\r\n\r\nok", ok + "A: b\nContent-Length: 2\r\n\r\nok", ok + "A: b\rC: d\r\nContent-Length: 2\r\n\r\nok",
		ok + "A\r\nContent-Length: 2\r\n\r\nok", ok + ": b\r\nContent-Length: 2\r\n\r\nok", ok + "Content-Length: 2\n\n\r\n\r\nok", "HTTP/1.1 200 OK\nContent-Length: 2\r\n\r\nok", "HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\nok",
		"HTTP/1.1 204 No Content\r\nContent-Length: 2\r\n\r\nok", "HTTP/1.1 103 Early Hints\r\nContent-Length: 2\r\n\r\nok", "HTTP/1.1  200 OK\r\nContent-Length: 2\r\n\r\nok", "HTTP/1.1 2000\r\nContent-Length: 2\r\n\r\nok", "HTTP/1.1 +20\r\nContent-Length: 2\r\n\r\nok",
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		head, err := http1.ReadHead(bufio.NewReader(strings.NewReader(text)), MaxResponseHeader)
		got := parseUsual(head, http.MethodGet)
		if err != nil || got == nil {
			return
		}
		rest := strings.NewReader(text)
		standard := bufio.NewReader(rest)
		want, err := http.ReadResponse(standard, nil)
		if err != nil {
			t.Fatalf("%q: %v, but net/http says %v", text, got, err)
		}
		head.Correct(want.Header)
		if got.StatusCode != want.StatusCode || !reflect.DeepEqual(got.Header, want.Header) || got.ContentLength != want.ContentLength || want.Close ||
			len(head)+standard.Buffered()+rest.Len() != len(text) {
			t.Errorf("%q:\n%v, want\n%v", text, got, want)
		}
	})
}

// Ordinary responses take the fast path.
func TestUsualResponse(t *testing.T) {
	const head = "HTTP/1.1 200 OK\r\nDate: Thu, 24 Dec 2026 18:00:00 GMT\r\nConnection: keep-alive\r\ncontent-length: 2\r\n\r\n"
	if res := parseUsual(head, http.MethodGet); res == nil || res.StatusCode != http.StatusOK || res.Header.Get("Content-Length") != "2" {
		t.Error(res)
	}
}
