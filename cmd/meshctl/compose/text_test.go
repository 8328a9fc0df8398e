package compose

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"go.yaml.in/yaml/v3"
)

// newComposeText changes nothing except dates, which become strings.
func FuzzComposeText(f *testing.F) {
	for _, seed := range []string{
		"a: 2026-01-02\r\nb: [2026-01-02, 2026-01-03 ] # 2026-01-04\n", "a: &x 2026-01-02\rb: *x\r\nc: é 1\u2028d: 2026-01-02", "{2026-01-02: 2026-01-02}",
		"---\na: 1\n---\n- !!str 2026-01-02\n- ? 2026-01-02\n", "a:\n\tb: 1", "a:\u00a0\n b: 1", "\ufeffa: 2001-12-14t21:59:43.10-05:00",
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		c, err := newComposeText("x", data)
		if err != nil || c.root == nil || !isYAML(c.text) {
			return
		}
		var after yaml.Node
		if err := yaml.Unmarshal(c.text, &after); err != nil {
			t.Fatalf("%q became %q: %v", data, c.text, err)
		}
		expectSameValues(t, c.root, &after)
		if again, err := newComposeText("x", c.text); err != nil || !bytes.Equal(again.text, c.text) {
			t.Errorf("%q became %q, and then %q, %v", data, c.text, again.text, err)
		}
	})
}

func isYAML(text []byte) bool {
	for dec := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var document yaml.Node
		if err := dec.Decode(&document); err != nil {
			return errors.Is(err, io.EOF)
		}
	}
}

// expectSameValues compares values and tags, except those of dates.
func expectSameValues(t *testing.T, was, is *yaml.Node) {
	if was.Value != is.Value || len(was.Content) != len(is.Content) || was.Tag != is.Tag && was.Tag != "!!timestamp" || is.Style == 0 && is.Tag == "!!timestamp" {
		t.Fatalf("%s %q became %s %q", was.Tag, was.Value, is.Tag, is.Value)
	}
	for i := range was.Content {
		expectSameValues(t, was.Content[i], is.Content[i])
	}
}
