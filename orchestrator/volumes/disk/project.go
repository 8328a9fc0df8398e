package disk

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/orchestrator/label"
)

// usedFile has the identity with which the directory of a Compose project was last used. Builds and checkouts replace such directories all
// the time, so another one counts as the same unless it has no files.
const usedFile = "meshd-directory"

// noteUse writes usedFile if a volume is the directory of a project.
func (v Volume) noteUse() {
	if !v.bound() || v.Labels[label.Directory] == "" {
		return
	}
	file := filepath.Join(v.home, usedFile)
	_, identity, exists := strings.Cut(string(v.mark()), "@")
	if old, _ := os.ReadFile(file); exists && string(old) != "@"+identity {
		_ = durable.WriteFile(file, []byte("@"+identity)) // without it, the check is only stricter
	}
}

// hasFiles reports whether there is a file below a directory, other than hidden ones such as .gitkeep.
func hasFiles(dir string) (found bool) {
	_ = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error { // the function returns no error
		if found = err == nil && !e.IsDir() && !strings.HasPrefix(e.Name(), "."); found {
			return filepath.SkipAll
		}
		return nil
	})
	return found
}
