package tunnel

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"
)

// fixedResponse is an http.RoundTripper that always returns the same response.
type fixedResponse struct {
	status int
	text   string
	body   io.Reader
}

func (n fixedResponse) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: n.status, Status: n.text, Body: io.NopCloser(n.body)}, nil
}

// endlessString is a JSON string that never ends. It counts the bytes that were read.
type endlessString struct{ read int }

func (e *endlessString) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = '"'
		if e.read+i > 0 {
			p[i] = 'x'
		}
	}
	e.read += len(p)
	return len(p), nil
}

func TestGet(t *testing.T) {
	body := &endlessString{}
	var out string
	if err := Get(t.Context(), fixedResponse{http.StatusOK, "", body}, "n1", "/x", &out); err == nil || !strings.Contains(err.Error(), "larger than") {
		t.Errorf("endless response: %v", err)
	}
	if body.read > maxResponse {
		t.Errorf("%d bytes were read", body.read)
	}
	if err := Get(t.Context(), fixedResponse{http.StatusOK, "", strings.NewReader(`"all"`)}, "n1", "/x", &out); err != nil || out != "all" {
		t.Errorf("got %q, %v", out, err)
	}
	var list []struct{ A, B, C string }
	long := "[" + strings.Repeat("{},", 1<<20) + "{}]"
	if err := Get(t.Context(), fixedResponse{http.StatusOK, "", strings.NewReader(long)}, "n1", "/x", &list); err == nil || !strings.Contains(err.Error(), "elements") || list != nil {
		t.Errorf("list of %d elements: %v", len(list), err)
	}
	var at time.Time
	if err := Get(t.Context(), fixedResponse{http.StatusOK, "", strings.NewReader(`"2020-01-02T03:04:05+24:00"`)}, "n1", "/x", &at); err == nil {
		t.Errorf("a time that cannot be encoded was accepted: %v", at)
	}
	err := Get(t.Context(), fixedResponse{http.StatusBadGateway, "502 \x1b[2J", strings.NewReader("")}, "n1", "/x", &out)
	if err == nil || err.Error() != "the node returned status 502 Bad Gateway" {
		t.Errorf("error status: %v", err)
	}
}

// The limit applies to each value, not to the stream.
func TestDecoder(t *testing.T) {
	const limit = 100
	small := `"` + strings.Repeat("x", limit/2) + `"` + "\n"
	d := NewDecoder(strings.NewReader(strings.Repeat(small, 50)), limit)
	var v string
	for range 50 {
		if err := d.Decode(&v); err != nil {
			t.Fatal(err)
		}
	}
	if err := d.Decode(&v); !errors.Is(err, io.EOF) {
		t.Errorf("after the last value: %v", err)
	}
	d = NewDecoder(strings.NewReader(`"`+strings.Repeat("x", 2*limit)+`"`), limit)
	if err := d.Decode(&v); err == nil {
		t.Error("a value above the limit was decoded")
	}
}

// All values are read completely, including those after one whose buffer was released.
func TestDecoderReleasesMemory(t *testing.T) {
	var text strings.Builder
	sizes := []int{5, 3 * maxReused, 0, 7, maxRead, maxReused, 2 * maxReused, 2 * maxReused, 1, 2, 3}
	for _, size := range sizes {
		text.WriteString(`"` + strings.Repeat("x", size) + `"` + "\n")
	}
	d := NewDecoder(strings.NewReader(text.String()), 4*maxReused)
	for i, size := range sizes {
		var v string
		if err := d.Decode(&v); err != nil || len(v) != size {
			t.Fatalf("value %d has %d of %d bytes: %v", i, len(v), size, err)
		}
	}
	var v string
	if err := d.Decode(&v); !errors.Is(err, io.EOF) {
		t.Errorf("after the last value: %v", err)
	}
}
