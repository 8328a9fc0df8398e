package membership

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/meshd/meshd/meshd/node"
)

// If the daemon stops while it installs a restored membership, the installation resumes at the next start.
func TestInstallRestored(t *testing.T) {
	for _, c := range []struct {
		name string
		old  string // previous ID of the node, or empty
		// moved lists the parts that were moved before the interruption.
		moved     []string
		wantAgent bool
	}{
		{name: "outside of a swarm"},
		{name: "another node", old: "old"},
		{name: "the same node", old: "new", wantAgent: true},
		{name: "interrupted", old: "old", moved: []string{"raft"}},
		{name: "interrupted at the end", old: "old", moved: []string{"raft", "certificates", "membership.json"}, wantAgent: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			m := &Membership{cfg: Config{Config: node.Config{Dir: node.Dir(dir)}}}
			write := func(below, id string) {
				t.Helper()
				at := node.Dir(filepath.Join(dir, below))
				for _, part := range []string{at.Raft(), at.Certificates()} {
					if err := os.MkdirAll(part, 0o700); err != nil {
						t.Fatal(err)
					}
					if err := os.WriteFile(filepath.Join(part, "of"), []byte(id), 0o600); err != nil {
						t.Fatal(err)
					}
				}
				if err := (&node.Record{NodeID: id}).Save(at); err != nil {
					t.Fatal(err)
				}
			}
			if c.old != "" {
				write("", c.old)
				if err := os.MkdirAll(m.cfg.Dir.Agent(), 0o700); err != nil {
					t.Fatal(err)
				}
			}
			write(restoredDir, "new")
			for _, part := range c.moved {
				if err := os.RemoveAll(filepath.Join(dir, part)); err != nil {
					t.Fatal(err)
				}
				if err := os.Rename(filepath.Join(dir, restoredDir, part), filepath.Join(dir, part)); err != nil {
					t.Fatal(err)
				}
			}
			for range 2 { // the second call has nothing to do
				if err := m.installRestored(); err != nil {
					t.Fatal(err)
				}
			}
			rec, err := node.Load(m.cfg.Dir)
			if err != nil || rec == nil || rec.NodeID != "new" {
				t.Errorf("record %+v: %v", rec, err)
			}
			for _, part := range []string{m.cfg.Dir.Raft(), m.cfg.Dir.Certificates()} {
				if of, err := os.ReadFile(filepath.Join(part, "of")); err != nil || string(of) != "new" {
					t.Errorf("%s is of %q: %v", part, of, err)
				}
			}
			if _, err := os.Stat(m.cfg.Dir.Agent()); (err == nil) != c.wantAgent {
				t.Errorf("assignments: %v", err)
			}
			if _, err := os.Stat(string(m.below(restoredDir))); err == nil {
				t.Error("the directory is left over")
			}
		})
	}
}
