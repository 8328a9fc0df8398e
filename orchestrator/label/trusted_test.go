package label

import (
	"fmt"
	"strings"
	"testing"
)

func TestParseTrusted(t *testing.T) {
	for value, want := range map[string]string{"": "[]", "none": "[]", "10.0.0.0/24, fd00::/64": "[10.0.0.0/24 fd00::/64]"} {
		if got, err := ParseTrusted(value); err != nil || fmt.Sprint(got) != want {
			t.Errorf("%q: got %v and %v, want %s", value, got, err, want)
		}
	}
	for _, value := range []string{"10.0.0.1", "10.0.0.0/33", "lan", "10.0.0.0/8,", "none,10.0.0.0/8", strings.Repeat("10.0.0.0/8,", 101)} {
		if got, err := ParseTrusted(value); err == nil {
			t.Errorf("%.30q is accepted as %v", value, got)
		}
	}
}

func TestTrustedCanBeSetDuringAnUpgrade(t *testing.T) {
	if got := OnCluster.FirstNew(nil, map[string]string{Trusted: "10.0.0.0/24"}); got != "" {
		t.Errorf("%s is refused", got)
	}
}
