package disk

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// Restores, builds and checkouts replace the directories of a Compose project all the time. So such a directory keeps its mark, unless
// it had files and another one without any has taken its place.

// directory is what the node remembers of the directory of a project. It is in the journal, so that it outlasts the engine's data.
type directory struct {
	Path string
	// Reported is the identity in its mark.
	Reported string
	// Filled is its real identity if it had files when it was last seen, or "".
	Filled string `json:",omitempty"`
}

// usedFile is where versions up to 0.5 keep directory.Reported.
const usedFile = "meshd-directory"

// remembered returns what is known of a volume. It returns false unless that is the directory of a project, and has been used.
func (n *Node) remembered(v Volume) (directory, bool) {
	if d, found := n.journal.read().Directories[v.Name]; found && d.Path == v.Options["device"] {
		return d, true
	}
	text, err := os.ReadFile(filepath.Join(v.home, usedFile))
	identity := protocol.VolumeID(text).Directory()
	return directory{v.Options["device"], identity, identity}, err == nil
}

// currentID returns the mark of a volume, or "" if it has none. With use, a task starts on what is there.
func (n *Node) currentID(v Volume, use bool) protocol.VolumeID {
	found := v.mark()
	if !v.Bound() || v.Labels[label.Directory] == "" {
		return found
	}
	n.remembering.Lock()
	defer n.remembering.Unlock()
	d, known := n.remembered(v)
	identity, filled := found.Directory(), hasFiles(v.Dir)
	lost := !filled && d.Filled != "" && d.Filled != identity
	switch {
	case identity == "" && (lost || !known), !known && !use:
		return found
	case !known:
		d.Reported = identity
	case lost: // the real identity may be an earlier one, such as that of a bare mount point
		d.Reported = fmt.Sprintf("%.8x", sha256.Sum256([]byte(d.Reported)))
	}
	d.Filled = ""
	if filled {
		d.Filled = identity
	}
	if (use || !lost) && d != n.journal.read().Directories[v.Name] {
		n.updateDirectories(func(all map[string]directory) map[string]directory { return with(all, v.Name, d) })
	}
	return v.storedID() + "@" + protocol.VolumeID(d.Reported)
}

func (n *Node) updateDirectories(change func(map[string]directory) map[string]directory) {
	if n.journal.damage != nil {
		return
	}
	if err := n.journal.update(func(s *state) { s.Directories = change(s.Directories) }); err != nil {
		n.cfg.Logger.Warn("cannot record the directory of a project", "error", err) // a node that is full still has to report
	}
}

// forgetDirectories drops the directories that are gone together with their volumes.
func (n *Node) forgetDirectories(volumes []protocol.Volume) {
	gone := maps.Clone(n.journal.read().Directories)
	for _, v := range volumes {
		delete(gone, v.Name)
	}
	maps.DeleteFunc(gone, func(_ string, d directory) bool { return inode(d.Path) != 0 })
	if names := slices.Collect(maps.Keys(gone)); len(names) > 0 {
		n.updateDirectories(func(all map[string]directory) map[string]directory { return without(all, names...) })
	}
}

// WasEmpty reports whether a volume is the directory of a project, and had no files when it was last seen.
func (n *Node) WasEmpty(ctx context.Context, name string) bool {
	v, err := n.locate(ctx, name)
	if err != nil {
		return false
	}
	n.currentID(v, false) // it looks again
	d, _ := n.remembered(v)
	return d.Filled == "" && !hasFiles(v.Dir)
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
