package dashboard

import (
	"compress/gzip"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/fstest"
)

func TestFiles(t *testing.T) {
	script := strings.Repeat("hello(); ", 100)
	files, err := readFiles(fstest.MapFS{"index.html": {Data: []byte("<!doctype html>")}, "assets/app.js": {Data: []byte(script)}})
	if err != nil {
		t.Fatal(err)
	}
	get := func(name string, header ...string) *http.Response {
		t.Helper()
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		for i := 0; i < len(header); i += 2 {
			r.Header.Set(header[i], header[i+1])
		}
		w := httptest.NewRecorder()
		if !files.Serve(w, r, name) {
			t.Fatalf("no file %q", name)
		}
		return w.Result()
	}
	if res := get(""); !strings.HasPrefix(res.Header.Get("Content-Type"), "text/html") || !strings.Contains(res.Header.Get("Content-Security-Policy"), "default-src 'none'") {
		t.Errorf("index.html has the headers %v", res.Header)
	}
	plain := get("assets/app.js")
	if text, err := io.ReadAll(plain.Body); string(text) != script || err != nil || !strings.HasPrefix(plain.Header.Get("Content-Type"), "text/javascript") {
		t.Errorf("%q, %v, %v", text, err, plain.Header)
	}
	zipped := get("assets/app.js", "Accept-Encoding", "gzip, br")
	content, err := gzip.NewReader(zipped.Body)
	if err != nil {
		t.Fatal(err)
	}
	if text, err := io.ReadAll(content); string(text) != script || err != nil {
		t.Errorf("compressed: %q, %v", text, err)
	}
	if plain.Header.Get("ETag") == zipped.Header.Get("ETag") {
		t.Error("compressed and plain files have the same ETag")
	}
	if res := get("assets/app.js", "If-None-Match", plain.Header.Get("ETag")); res.StatusCode != http.StatusNotModified {
		t.Errorf("unchanged file: %s", res.Status)
	}
	if files.Serve(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil), "nope.js") {
		t.Error("a file that does not exist is served")
	}
}

func TestPageFiles(t *testing.T) {
	files, err := PageFiles()
	if err != nil || len(files["index.html"].plain) == 0 {
		t.Errorf("%d files without an index.html: %v", len(files), err)
	}
}
