package labtest

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// LogTails copies the last n lines of each meshd's log to the test's log, since the files are removed with the lab.
func LogTails(t testing.TB, name string, n int) {
	eachTail(name, n, func(path string, lines []string) { t.Logf("%s:\n%s", path, strings.Join(lines, "")) })
}

// LogWarnings is like LogTails, but copies only the warnings and errors among those lines.
func LogWarnings(t testing.TB, name string, n int) {
	eachTail(name, n, func(path string, lines []string) {
		for _, line := range lines {
			if strings.Contains(line, "level=WARN") || strings.Contains(line, "level=ERROR") {
				t.Logf("%s: %s", filepath.Base(filepath.Dir(path)), line)
			}
		}
	})
}

// eachTail needs only the lab's name, so it also works after the lab has failed to start.
func eachTail(name string, n int, visit func(path string, lines []string)) {
	paths, _ := filepath.Glob(filepath.Join("/run/meshd", name, "*", "meshd.log")) // the pattern is valid
	for _, path := range paths {
		text, _ := os.ReadFile(path) // the test has already failed
		lines := slices.Collect(strings.Lines(string(text)))
		visit(path, lines[max(0, len(lines)-n):])
	}
}
