package http1

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
)

// requests returns valid and invalid requests, including some that servers have been known to parse differently.
func requests() []string {
	const get, host = "GET / HTTP/1.1\r\n", "Host: a.example\r\n"
	const next = "GET /next HTTP/1.1\r\nHost: a.example\r\n\r\n"
	post := func(headers, body string) string {
		return "POST /read HTTP/1.1\r\n" + host + headers + "\r\n" + body + next
	}
	return []string{
		get + host + "\r\n", get + host + "\r\n" + next + next, get + host + "Connection: close\r\n\r\n" + next, "HEAD / HTTP/1.1\r\n" + host + "\r\n" + next,
		get + "\r\n", get + host + host + "\r\n", get + "Host: \r\n\r\n", get + "Host: a b\r\n\r\n", get + "Host: a.example, b.example\r\n\r\n", get + "Host : a.example\r\n\r\n",
		"GET http://b.example/ HTTP/1.1\r\n" + host + "\r\n", "GET http://b.example/ HTTP/1.1\r\n\r\n", "OPTIONS * HTTP/1.1\r\n" + host + "\r\n", "CONNECT b.example:1 HTTP/1.1\r\n" + host + "\r\n",
		"GET / HTTP/1.0\r\n\r\n", "GET / HTTP/1.0\r\nConnection: keep-alive\r\n\r\n" + next, "GET / HTTP/1.2\r\n" + host + "\r\n", "GET / HTTP/2.0\r\n" + host + "\r\n", "GET /\r\n\r\n",
		"get / HTTP/1.1\r\n" + host + "\r\n", "G@T / HTTP/1.1\r\n" + host + "\r\n", "GET  / HTTP/1.1\r\n" + host + "\r\n", "GET /a b HTTP/1.1\r\n" + host + "\r\n", "GET /%zz HTTP/1.1\r\n" + host + "\r\n",
		"\r\n" + get + host + "\r\n", " " + get + host + "\r\n", "\n\n" + next, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
		// Line endings
		"GET / HTTP/1.1\n" + host + "\r\n", "GET / HTTP/1.1\nHost: a.example\n\n" + next, get + host + "\n" + next, get + host + "A: b\rC: d\r\n\r\n", get + host + "A: b\r\r\n\r\n", get + host + "\r\r\n" + next,
		// Names and values
		get + host + " A: b\r\n\r\n", get + " A: b\r\n" + host + "\r\n", get + host + "A: b\r\n c\r\n\r\n", get + host + "A : b\r\n\r\n", get + host + "A b: c\r\n\r\n", get + host + ": b\r\n\r\n",
		get + host + "A\r\n\r\n", get + host + "A:\r\n\r\n", get + host + "A: \x00\r\n\r\n", get + host + "A: \x7f\r\n\r\n", get + host + "A: \xff\r\n\r\n", get + host + "\xff: b\r\n\r\n", get + host + "A: b\r\na: c\r\n\r\n",
		get + host + "A: " + strings.Repeat("b", 3000) + "\r\n\r\n" + next,
		// Bodies
		post("Content-Length: 3\r\n", "abc"), post("Content-Length: 0\r\n", ""), post("", ""), post("Content-Length: 3\r\n", "abc\r\n"), post("Content-Length: 3\r\n", "abc\n\r\n\r\n"),
		post("Content-Length: 3\r\nContent-Length: 3\r\n", "abc"), post("Content-Length: 3\r\nContent-Length: 4\r\n", "abcd"), post("Content-Length: 3, 3\r\n", "abc"), post("Content-Length: +3\r\n", "abc"),
		post("Content-Length: -3\r\n", "abc"), post("Content-Length: 0x3\r\n", "abc"), post("Content-Length: 3 \r\n", "abc"), post("Content-Length:\r\n", "abc"), post("Content-Length : 3\r\n", "abc"),
		post("Content-Length: 99999999999999999999\r\n", "abc"), post("Content-Length: 1000\r\n", "abc"), post("Content_Length: 3\r\n", ""),
		post("Transfer-Encoding: chunked\r\n", "3\r\nabc\r\n0\r\n\r\n"), post("Transfer-Encoding: chunked\r\nContent-Length: 3\r\n", "3\r\nabc\r\n0\r\n\r\n"), post("Transfer-Encoding: identity\r\nContent-Length: 3\r\n", "abc"),
		post("Transfer-Encoding: xchunked\r\nContent-Length: 3\r\n", "abc"), post("Transfer-Encoding : chunked\r\nContent-Length: 3\r\n", "abc"), post("Transfer-Encoding:\vchunked\r\nContent-Length: 3\r\n", "abc"),
		post("Transfer-Encoding: chunked\r\nTransfer-Encoding: identity\r\n", "0\r\n\r\n"), post("Transfer-Encoding: chunked, chunked\r\n", "0\r\n\r\n"), post("Transfer-Encoding:\r\nContent-Length: 3\r\n", "abc"),
		post("Transfer-Encoding: chunked\r\n", "3\nabc\n0\n\n"), post("Transfer-Encoding: chunked\r\n", "3;a=b\r\nabc\r\n0\r\nTrailer: 1\r\n\r\n"), post("Transfer-Encoding: chunked\r\n", "-1\r\n\r\n"),
		"POST / HTTP/1.1\r\n" + host + "Content-Length: 3\r\n\r\nabc" + next, "GET /read HTTP/1.1\r\n" + host + "Content-Length: 3\r\n\r\nabc" + next, "POST / HTTP/1.1\r\n" + host + "Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n" + next,
		// Other protocols and expectations
		post("Expect: 100-continue\r\nContent-Length: 3\r\n", "abc"), post("Expect: 200-ok\r\nContent-Length: 3\r\n", "abc"), get + host + "Expect: 100-continue\r\n\r\n",
		get + host + "Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n", get + host + "Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAMAAABkAAQAAP__\r\n\r\n",
		"GET / HTTP/1.1\r\nHost: a.ex", get, "GET", "\x16\x03\x01\x02\x00",
	}
}

// FuzzRequests compares the requests that this server passes on with those of net/http's server, which is hardened against ambiguous ones.
func FuzzRequests(f *testing.F) {
	for _, text := range requests() {
		f.Add(text)
	}
	var mu sync.Mutex
	var seen []string
	note := func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		if r.Header["Pragma"] != nil {
			r.Header.Del("Cache-Control") // net/http may have added it
		}
		mu.Lock()
		defer mu.Unlock()
		seen = append(seen, fmt.Sprintf("%s %s %s %q %d %q %q %q %q %v", r.Method, r.RequestURI, r.Proto, r.Host, r.ContentLength, r.TransferEncoding, r.Header, body, r.Trailer, r.Close))
	}
	std := settings(note)
	std.DisableGeneralOptionsHandler = true
	addr, standard := start(f, settings(note)), startStandard(f, std)
	passed := func(t *testing.T, addr, text string) []string {
		talk(t, addr, text)
		mu.Lock()
		defer mu.Unlock()
		all := seen
		seen = nil
		return all
	}
	f.Fuzz(func(t *testing.T, text string) {
		// net/http's server limits trailers to 4 KiB, judges expectations itself, and passes the preface of HTTP/2 on.
		lower := strings.ToLower(text)
		if len(text) > 4000 || strings.Count(lower, "expect:") != strings.Count(lower, "\r\nexpect: 100-continue\r\nc") || strings.Contains(text, "PRI * HTTP/2.0") {
			return
		}
		if got, want := passed(t, addr, text), passed(t, standard, text); !slices.Equal(got, want) {
			t.Errorf("%.300q:\n%.500q, want\n%.500q", text, got, want)
		}
	})
}

// An invalid request gets the status that net/http's server has for it.
func TestRefusals(t *testing.T) {
	const get, host = "GET / HTTP/1.1\r\n", "Host: a.example\r\n"
	std := settings(func(http.ResponseWriter, *http.Request) {})
	std.MaxHeaderBytes = 20 << 10
	addr := start(t, std)
	for text, want := range map[string]string{
		get + "\r\n": "400 Bad Request", get + host + "Transfer-Encoding: gzip\r\n\r\n": "501 Not Implemented", "GET / HTTP/2.0\r\n" + host + "\r\n": "505 HTTP Version Not Supported",
		get + host + "A: " + strings.Repeat("b", 30<<10) + "\r\n\r\n": "431 Request Header Fields Too Large", get + host + "A: " + strings.Repeat("b", 10<<10) + "\r\n\r\n": "200 OK",
	} {
		if got := talk(t, addr, text); !slices.Contains(got, "HTTP/1.1 "+want) {
			t.Errorf("%.60q: %q, want %s", text, got, want)
		}
	}
}
