package restic

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/test/support/need"
)

// TestMain also plays a restic that follows links, and complains about what it can reach.
func TestMain(m *testing.M) {
	if os.Getenv("RESTIC_PASSWORD") == "stubborn" {
		fmt.Fprintln(os.Stderr, `{"message_type":"error","error":{"message":"no pack"}}`)
		<-time.After(time.Minute)
		return
	}
	if os.Getenv("RESTIC_PASSWORD") != "probe" {
		m.Run()
		return
	}
	var reached []string
	for _, path := range []string{"/data/file", "/data/link", "/data/device", "/proc"} {
		if _, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600); err == nil {
			reached = append(reached, "write "+path)
		} else if _, err := os.Open(path); err == nil {
			reached = append(reached, "read "+path)
		}
	}
	fmt.Fprintln(os.Stderr, reached)
	os.Exit(3)
}

func TestJail(t *testing.T) {
	need.Root(t)
	self, _ := os.Executable()
	p, repo := Program{Path: self, Dir: t.TempDir()}, Repository{http.NotFoundHandler(), "probe"}
	dir, outside, leftover := t.TempDir(), filepath.Join(t.TempDir(), "secret"), filepath.Join(p.Dir, runPrefix+"1")
	if err := errors.Join(
		os.WriteFile(dir+"/file", nil, 0o600), os.WriteFile(outside, nil, 0o600), os.Symlink(outside, dir+"/link"),
		unix.Mknod(dir+"/device", unix.S_IFCHR|0o600, int(unix.Mkdev(1, 3))), os.Mkdir(leftover, 0o700), os.Chtimes(leftover, time.Time{}, time.Unix(1, 0)),
	); err != nil {
		t.Fatal(err)
	}
	// The race detector first prints a warning, since the jail has no /proc.
	if _, err := p.Backup(t.Context(), repo, Source{Dir: dir}, nil); !errors.Is(err, ErrIncomplete) || !strings.HasSuffix(err.Error(), " [read /data/file]") {
		t.Errorf("backup: %v", err)
	}
	if err := p.Restore(t.Context(), repo, strings.Repeat("0", 64), dir, nil); !strings.HasSuffix(fmt.Sprint(err), " [write /data/file]") {
		t.Errorf("restore: %v", err)
	}
	repo.Password = "stubborn"
	if err := p.Restore(t.Context(), repo, strings.Repeat("0", 64), dir, nil); !strings.Contains(fmt.Sprint(err), "no pack") {
		t.Errorf("a restore does not end at its first error: %v", err)
	}
	mounts, _ := os.ReadFile("/proc/self/mountinfo")
	if left, _ := filepath.Glob(p.Dir + "/" + runPrefix + "*"); len(left) > 0 || strings.Contains(string(mounts), p.Dir) {
		t.Errorf("left behind: %v, or mounts in\n%s", left, mounts)
	}
}

func FuzzProblems(f *testing.F) {
	f.Add("a\nb\n\x1b[2J\n" + `{"error": {"message": "open \u001b\n` + strings.Repeat("é", 2000) + `"}}` + "\n")
	f.Fuzz(func(t *testing.T, output string) {
		var p problems
		fmt.Fprint(&lines{each: p.add}, output)
		if text := p.explain(errors.New("killed")).Error(); len(text) > (maxProblems+1)*maxProblem || strings.ContainsFunc(text, unicode.IsControl) {
			t.Errorf("got %q", text)
		}
	})
}
