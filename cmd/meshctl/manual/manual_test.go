package manual

import (
	"testing"
)

func TestRoff(t *testing.T) {
	if got := roff(".a\n'b\n--c \\"); got != "\\&.a\n\\&'b\n\\-\\-c \\e" {
		t.Errorf("%q", got)
	}
}
