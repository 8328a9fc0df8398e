package http1

import (
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
)

// write returns a handler that sets headers, such as "Etag: x", and writes texts one by one.
func write(headers string, texts ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		for line := range strings.Lines(headers) {
			name, value, _ := strings.Cut(strings.TrimSpace(line), ": ")
			w.Header().Set(name, value)
		}
		for _, text := range texts {
			w.Write([]byte(text))
		}
	}
}

func flush(w http.ResponseWriter) { http.NewResponseController(w).Flush() }

// move returns a handler that writes a short text and then copies n bytes from another socket.
func move(t *testing.T, length string, n int64) http.HandlerFunc {
	source := listen(t)
	t.Cleanup(func() { source.Close() })
	go func() {
		for conn, err := source.Accept(); err == nil; conn, err = source.Accept() {
			conn.Write([]byte(strings.Repeat("x", 100<<10)))
			conn.Close()
		}
	}()
	return func(w http.ResponseWriter, r *http.Request) {
		conn := dial(t, source.Addr().String())
		defer conn.Close()
		write("Content-Length: "+length, "text")(w, r)
		io.Copy(w, io.LimitReader(conn, n))
	}
}

// Clients get the same responses as from net/http's server.
func TestResponses(t *testing.T) {
	long := strings.Repeat("x", 100<<10)
	for name, handler := range map[string]http.HandlerFunc{
		"nothing":           write(""),
		"a text":            write("", "<html>", "text"),
		"a long text":       write("", long),
		"a length":          write("Content-Length: 4", "te", "xt"),
		"a long length":     write("Content-Length: 102400", long),
		"a moved body":      move(t, "100004", 100_000),
		"a short moved one": move(t, "200004", 200_000),
		"too little":        write("Content-Length: 5", "text"),
		"too much":          write("Content-Length: 4", "te", "text"),
		"the end":           write("Connection: close", "text"),
		"a compressed one":  write("Content-Encoding: gzip", "text"),
		"split headers": func(w http.ResponseWriter, _ *http.Request) {
			w.Header()["A"], w.Header()["B\r\nC"] = []string{"b", "e"}, []string{"f"}
		},
		"a status":   func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(418); w.WriteHeader(500) },
		"no content": func(w http.ResponseWriter, r *http.Request) { w.WriteHeader(204); write("", "text")(w, r) },
		"not modified": func(w http.ResponseWriter, r *http.Request) {
			write("Etag: x")(w, r)
			w.WriteHeader(304)
		},
		"early hints": func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Link", "</a>")
			w.WriteHeader(103)
			w.Header().Del("Link")
			write("", "text")(w, r)
		},
		"a late header":  func(w http.ResponseWriter, r *http.Request) { w.WriteHeader(200); write("A: b", "text")(w, r) },
		"a flush":        func(w http.ResponseWriter, r *http.Request) { write("", "te")(w, r); flush(w); write("", "xt")(w, r) },
		"an early flush": func(w http.ResponseWriter, r *http.Request) { flush(w); write("", "text")(w, r) },
		"a trailer": func(w http.ResponseWriter, r *http.Request) {
			write("Trailer: A, Content-Length", "text")(w, r)
			w.Header().Set("A", "b")
		},
		"a late trailer": func(w http.ResponseWriter, _ *http.Request) { flush(w); w.Header().Set("Trailer:A", "b") },
		"an abort": func(w http.ResponseWriter, r *http.Request) {
			flush(w)
			write("", "te")(w, r)
			flush(w)
			panic(http.ErrAbortHandler)
		},
		"an early abort": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
	} {
		t.Run(name, func(t *testing.T) {
			untyped := func(w http.ResponseWriter, r *http.Request) {
				w.Header()["Content-Type"] = nil
				handler(w, r)
			}
			addr, standard := start(t, settings(untyped)), startStandard(t, settings(untyped))
			for _, method := range []string{"GET", "HEAD"} {
				text := strings.Repeat(method+" / HTTP/1.1\r\nHost: a.example\r\n\r\n", 2)
				if got, want := talk(t, addr, text), talk(t, standard, text); !slices.Equal(got, want) {
					t.Errorf("%s:\n%.500q, want\n%.500q", method, got, want)
				}
			}
		})
	}
}
