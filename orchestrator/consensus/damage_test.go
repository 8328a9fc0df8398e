package consensus

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
)

// A manager with damaged data does not start. The error names the file and the way to repair it.
func TestDamagedFilesAreReported(t *testing.T) {
	t.Parallel()
	whole := writtenDir(t)
	noError(t, openAll(whole))
	for name, tc := range map[string]struct {
		file string // a pattern
		harm func(t *testing.T, path string)
	}{
		"a bit of a log entry":              {"raft.db", flipEntry},
		"a bit of the term":                 {"raft.db", flipTerm},
		"a bit of the first meta page":      {"raft.db", flipAt(20)},
		"a bit of the second meta page":     {"raft.db", flipAt(os.Getpagesize() + 60)},
		"zeros after the meta pages":        {"raft.db", zeroFrom(2 * os.Getpagesize())},
		"a log that is cut short":           {"raft.db", cut(3)},
		"a log that is cut off":             {"raft.db", cut(1000)},
		"a bit of the newest snapshot":      {"snapshots/*/state.bin", flipAt(100)},
		"a snapshot that is cut short":      {"snapshots/*/state.bin", cut(2)},
		"a snapshot's description, emptied": {"snapshots/*/meta.json", cut(1 << 30)},
		"another snapshot's description":    {"snapshots/*/meta.json", replace(`"Index":`, `"Index":1`)},
		"a key that is cut short":           {"raft.key", cut(2)},
		"a snapshot's description is gone":  {"snapshots/*/meta.json", func(t *testing.T, path string) { noError(t, os.Remove(path)) }},
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "raft")
			noError(t, os.CopyFS(dir, os.DirFS(whole)))
			paths, err := filepath.Glob(filepath.Join(dir, tc.file))
			noError(t, err)
			newest := slices.MaxFunc(paths, func(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b)) })
			tc.harm(t, newest)
			for range 2 { // the second attempt returns the same error
				err = openAll(dir)
				if err == nil || !strings.Contains(err.Error(), newest) {
					t.Fatalf("with %s: %v, want an error that names %s", name, err, newest)
				}
			}
			if tc.file != "raft.key" && !strings.Contains(err.Error(), "swarm leave --force") {
				t.Errorf("no advice in the error: %v", err)
			}
		})
	}
}

// A snapshot that was incomplete at a crash is not damage.
func TestUnfinishedSnapshotIsRemoved(t *testing.T) {
	t.Parallel()
	dir := writtenDir(t)
	unfinished := filepath.Join(dir, "snapshots", "2-99-1700000000000.tmp")
	noError(t, os.MkdirAll(unfinished, 0o700))
	noError(t, os.WriteFile(filepath.Join(unfinished, "state.bin"), []byte("half"), 0o600))
	noError(t, openAll(dir))
	if _, err := os.Stat(unfinished); !os.IsNotExist(err) {
		t.Errorf("the unfinished snapshot is still there: %v", err)
	}
}

// writtenDir returns the directory of a stopped manager with a log and two snapshots.
func writtenDir(t *testing.T) string {
	c := newTCPCluster(t, 1)
	p := c.peers[0]
	for i := range 20 {
		_, err := p.Propose(ctx(t), createConfig(fmt.Sprintf("c-%d", i)))
		noError(t, err)
		if i == 5 || i == 12 {
			noError(t, p.Snapshot())
		}
	}
	p.down()
	return p.dir
}

// openAll reads all data of a manager.
func openAll(dir string) error {
	d, err := openDisk(Config{Dir: dir, Logger: discard()}, newRaftLogger(discard()), nil)
	if err != nil {
		return err
	}
	return d.Close()
}

func change(t *testing.T, path string, fn func([]byte) []byte) {
	t.Helper()
	data, err := os.ReadFile(path)
	noError(t, err)
	noError(t, os.WriteFile(path, fn(data), 0o600))
}

func flipAt(offset int) func(*testing.T, string) {
	return func(t *testing.T, path string) {
		change(t, path, func(data []byte) []byte {
			data[offset] ^= 4
			return data
		})
	}
}

func zeroFrom(offset int) func(*testing.T, string) {
	return func(t *testing.T, path string) {
		change(t, path, func(data []byte) []byte {
			clear(data[offset:])
			return data
		})
	}
}

func cut(divisor int) func(*testing.T, string) {
	return func(t *testing.T, path string) {
		change(t, path, func(data []byte) []byte { return data[:len(data)/divisor] })
	}
}

func replace(old, next string) func(*testing.T, string) {
	return func(t *testing.T, path string) {
		change(t, path, func(data []byte) []byte {
			if !bytes.Contains(data, []byte(old)) {
				t.Fatalf("%s does not contain %s", path, old)
			}
			return bytes.Replace(data, []byte(old), []byte(next), 1)
		})
	}
}

// flipValue changes a bit of a stored value.
func flipValue(t *testing.T, path, bucket string, pick func(*bbolt.Cursor) (key, value []byte)) {
	t.Helper()
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true})
	noError(t, err)
	var value []byte
	noError(t, db.View(func(tx *bbolt.Tx) error {
		_, v := pick(tx.Bucket([]byte(bucket)).Cursor())
		value = bytes.Clone(v)
		return nil
	}))
	noError(t, db.Close())
	found := 0
	change(t, path, func(data []byte) []byte {
		// Unused pages contain older copies.
		for at := 0; ; at += len(value) {
			i := bytes.Index(data[at:], value)
			if i < 0 {
				return data
			}
			at += i
			data[at+len(value)/2] ^= 1
			found++
		}
	})
	if found == 0 {
		t.Fatalf("%s does not contain the value", path)
	}
}

func flipEntry(t *testing.T, path string) {
	flipValue(t, path, "logs", func(c *bbolt.Cursor) ([]byte, []byte) { return c.Last() })
}

func flipTerm(t *testing.T, path string) {
	flipValue(t, path, "conf", func(c *bbolt.Cursor) ([]byte, []byte) { return c.Seek([]byte("CurrentTerm")) })
}

// Unencrypted and moved values are rejected.
func TestStableValues(t *testing.T) {
	below := raft.NewInmemStore()
	d, err := openDisk(Config{Dir: t.TempDir(), Logger: discard()}, newRaftLogger(discard()), nil)
	noError(t, err)
	defer d.Close()
	s := &stableStore{values: below, disk: d}
	noError(t, s.SetUint64([]byte("CurrentTerm"), 7))
	if v, err := s.GetUint64([]byte("CurrentTerm")); err != nil || v != 7 {
		t.Errorf("read %d, %v", v, err)
	}
	sealed, err := below.Get([]byte("CurrentTerm"))
	noError(t, err)
	noError(t, below.Set([]byte("LastVoteTerm"), sealed)) // moved
	if v, err := s.GetUint64([]byte("LastVoteTerm")); err == nil {
		t.Errorf("a moved value was accepted: %d", v)
	}
}
