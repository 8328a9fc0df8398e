package http1

import (
	"net/http"
	"testing"
)

func TestOrderOfFields(t *testing.T) {
	fields := http.Header{"Z": {"1", "2"}, "D": {"3"}, "C": {"4"}, "B": {"5"}, "A": {"6"}, "Skipped": {"7"}}
	got := Head("HTTP/1.1 200 OK\r\nz: 1\r\nD: 3\r\n\r\n").AppendFields(nil, fields, func(name string) bool { return name == "Skipped" })
	if want := "z: 1\r\nD: 3\r\nA: 6\r\nB: 5\r\nC: 4\r\nZ: 2\r\n"; string(got) != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
