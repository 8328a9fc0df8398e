package terminal

import (
	"bytes"
	"encoding/json"
	"fmt"
	"testing"
)

func TestPrintable(t *testing.T) {
	for text, want := range map[string]string{"": "", "é ü\u00a0": "é ü\u00a0", "a\tb\x00\x7f": `a\tb\x00\x7f`, "x\nnode9 Ready\x1b[31m\r\u009b2J": `x\nnode9 Ready\x1b[31m\r\u009b2J`} {
		if got := Printable(text); got != want {
			t.Errorf("%q becomes %q, want %q", text, got, want)
		}
	}
	if got := PrintableLines("a\nb\x1b"); got != "a\nb\\x1b" {
		t.Errorf("%q", got)
	}
	v := struct {
		Any  any
		Map  map[string][]string
		Raw  json.RawMessage
		Next *[]string
	}{map[string]any{"a": "\n"}, map[string][]string{"\n": {"\n"}}, json.RawMessage("\n"), &[]string{"\n"}}
	MakePrintable(&v)
	if got := fmt.Sprint(v.Any, v.Map, (*v.Next)[0], bytes.Count(v.Raw, []byte("\n"))); got != `map[a:\n] map[\n:[\n]]\n1` {
		t.Errorf("%s", got)
	}
}
