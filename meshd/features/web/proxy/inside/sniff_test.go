package inside

import (
	"bufio"
	"bytes"
	"net/http"
	"testing"
)

func FuzzNoPartOfARequestIsForeign(f *testing.F) {
	f.Add([]byte("GET /ä?b HTTP/1.1\r\nHost: a\r\n\r\n"))
	f.Add([]byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00"))
	f.Fuzz(func(t *testing.T, text []byte) {
		_, err := http.ReadRequest(bufio.NewReader(bytes.NewReader(text)))
		for i := range text {
			if got := foreign(text[:i]); got != "" && err == nil {
				t.Fatalf("%q: %s", text[:i], got)
			}
		}
	})
}
