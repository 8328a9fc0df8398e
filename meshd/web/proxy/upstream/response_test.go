package upstream

import (
	"bufio"
	"io"
	"net/http"
	"reflect"
	"strings"
	"testing"
)

// FuzzResponses compares readWhole with http.ReadResponse.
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
		if len(text) > connBuffer {
			return
		}
		from := bufio.NewReaderSize(strings.NewReader(text), connBuffer)
		_, _ = from.Peek(1)
		got := readWhole(from, http.MethodGet)
		if got == nil {
			if from.Buffered() != len(text) {
				t.Errorf("%q: a part was read, and nothing is returned", text)
			}
			return
		}
		standard := bufio.NewReaderSize(strings.NewReader(text), connBuffer)
		want, err := http.ReadResponse(standard, nil)
		if err != nil {
			t.Fatalf("%q: %v, but net/http says %v", text, got, err)
		}
		gotBody, _ := io.ReadAll(got.Body)
		wantBody, err := io.ReadAll(want.Body)
		if got.StatusCode != want.StatusCode || !reflect.DeepEqual(got.Header, want.Header) || got.ContentLength != want.ContentLength || want.Close || string(gotBody) != string(wantBody) || err != nil || from.Buffered() != standard.Buffered() {
			t.Errorf("%q:\n%v %q, want\n%v %q %v", text, got, gotBody, want, wantBody, err)
		}
	})
}

// Ordinary responses take the fast path.
func TestBufferedResponse(t *testing.T) {
	const text = "HTTP/1.1 200 OK\r\nDate: Thu, 24 Dec 2026 18:00:00 GMT\r\nConnection: keep-alive\r\ncontent-length: 2\r\n\r\nok"
	from := bufio.NewReader(strings.NewReader(text))
	_, _ = from.Peek(1)
	if res := readWhole(from, http.MethodGet); res == nil || res.StatusCode != http.StatusOK || res.Header.Get("Content-Length") != "2" {
		t.Error(res)
	}
}
