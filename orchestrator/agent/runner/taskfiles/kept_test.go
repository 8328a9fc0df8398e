package taskfiles

import (
	"os"
	"path/filepath"
	"testing"
)

func TestKeptFile(t *testing.T) {
	home := t.TempDir()
	dir, sent, link := home+"/_data", home+"/sent", home+"/"+keptLink
	os.Mkdir(dir, 0o700)
	start := func(content string) error {
		os.WriteFile(sent, []byte(content), 0o600)
		return new(Store).keep(sent, dir)
	}
	want := func(err error, pattern, content string) {
		t.Helper()
		files, _ := filepath.Glob(pattern)
		if err != nil || len(files) != 1 {
			t.Fatalf("got the files %q and the error %v, want one %s", files, err, pattern)
		}
		if got, _ := os.ReadFile(files[0]); string(got) != content {
			t.Fatalf("%s has %q, want %q", files[0], got, content)
		}
	}
	want(start("first"), link, "first")
	os.WriteFile(link, []byte("written"), 0o600)
	want(start("first"), dir+"/"+keptFile, "written")
	want(start("edited"), link, "edited")
	want(start("first"), dir+"/before-*", "written")

	os.WriteFile(home+"/outside", []byte("of the node"), 0o600)
	os.Remove(dir + "/" + keptFile)
	os.Symlink(home+"/outside", dir+"/"+keptFile)
	if start("again") == nil {
		t.Error("a link in the volume was accepted")
	}
	want(nil, home+"/outside", "of the node")
}
