package scope

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/meshd/meshd/orchestrator/store"
)

func TestEachKindHasAnAudience(t *testing.T) {
	files, _ := filepath.Glob("../../../orchestrator/store/*.go")
	constant, kinds := regexp.MustCompile(`\bKind\w+\s+Kind = "(.+)"`), 0
	for _, file := range files {
		text, _ := os.ReadFile(file)
		for _, m := range constant.FindAllSubmatch(text, -1) {
			kinds++
			if _, decided := audiences[store.Kind(m[1])]; !decided {
				t.Errorf("decide in audiences who sees the kind %s", m[1])
			}
		}
	}
	if kinds != len(audiences) {
		t.Errorf("found %d kinds, want %d", kinds, len(audiences))
	}
}
