package nodeinfo

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestIDMap(t *testing.T) {
	path := filepath.Join(t.TempDir(), "subuid")
	os.WriteFile(path, []byte("# comment\nd:400000:10\nother:100000:65536\nd:300000:5\n"), 0o600)
	for root, want := range map[string]map[int]int{"400000": {0: 400000, 9: 400009, 10: 300000}, "300000": {0: 300000, 5: 400000}} {
		m, err := readIDMap(path, root)
		if err != nil {
			t.Fatal(err)
		}
		for id, onHost := range want {
			if got, err := m.onHost(id); got != onHost || err != nil {
				t.Errorf("root %s: %d is mapped to %d (%v), want %d", root, id, got, err, onHost)
			}
		}
		if _, err := m.onHost(15); err == nil || !strings.Contains(err.Error(), "beyond the 15") {
			t.Errorf("root %s: error %v for an ID that is not mapped", root, err)
		}
	}
	if _, err := readIDMap(path, "5"); err == nil {
		t.Error("no error for a root without a range")
	}
}
