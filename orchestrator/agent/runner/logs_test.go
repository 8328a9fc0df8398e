package runner

import (
	"bufio"
	"errors"
	"io"
	"strings"
	"testing"
)

// A program on a terminal may never end its lines, so long lines must be truncated.
func TestTruncateTerminalLines(t *testing.T) {
	stream := "short\n" + strings.Repeat("x", 3*maxFrame) + "\nnext\nlast"
	var got []int
	err := readLines(bufio.NewReader(strings.NewReader(stream)), func(_ bool, text []byte) error {
		got = append(got, len(text))
		return nil
	})
	if !errors.Is(err, io.EOF) {
		t.Error(err)
	}
	want := []int{len("short\n"), maxFrame, len("next\n"), len("last")}
	if len(got) != len(want) {
		t.Fatalf("lines of %d bytes, want %d", got, want)
	}
	for i := range want {
		if got[i] != want[i] {
			t.Errorf("line %d has %d bytes, want %d", i, got[i], want[i])
		}
	}
}
