package lvs

import (
	"os"
	"strings"
	"testing"

	"github.com/meshd/meshd/test/support/need"
)

func TestPanicInNamespaceIsAnError(t *testing.T) {
	need.Network(t)
	ns, err := os.Open("/proc/self/ns/net")
	if err != nil {
		t.Fatal(err)
	}
	defer ns.Close()
	var odd []byte
	if err := inside(ns, func() error { _ = odd[:len(odd)+1]; return nil }); err == nil || !strings.Contains(err.Error(), "invalid data") {
		t.Errorf("got %v", err)
	}
}
