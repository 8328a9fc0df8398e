package access

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/input"
	"github.com/meshd/meshd/meshd/report"
)

func TestObtainKeepsFiles(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "certs")
	for i, c := range []struct {
		replace      bool
		issued, want string
		refusal, err error
	}{
		{refusal: fs.ErrPermission, err: fs.ErrPermission},
		{issued: "first", want: "first"},
		{issued: "second", want: "first", err: fs.ErrExist},
		{replace: true, want: "first", refusal: fs.ErrPermission, err: fs.ErrPermission},
		{replace: true, issued: "third", want: "third"},
	} {
		_, err := obtain(dir, c.replace, func(string) (report.Issued, error) { return report.Issued{Certificate: c.issued}, c.refusal })
		got, _ := os.ReadFile(filepath.Join(dir, "cert.pem"))
		if files, _ := os.ReadDir(dir); !errors.Is(err, c.err) || string(got) != c.want || len(files) != 3*min(i, 1) {
			t.Errorf("%+v: got %q, %v and the files %v", c, got, err, files)
		}
	}
}

func TestParseLife(t *testing.T) {
	for text, want := range map[string]time.Duration{"2d": 48 * time.Hour, "90m": 90 * time.Minute, "": 0, "30": 0, "0d": 0, "-1h": 0, "999999d": 0} {
		if got, err := input.ParseLife(text); got != want || (err == nil) != (want > 0) {
			t.Errorf("%q: got %v, %v, want %v", text, got, err, want)
		}
	}
}
