package backups

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/features/backups/cluster"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/test/support/need"
)

func TestWriteBackup(t *testing.T) {
	dir := t.TempDir()
	text := func(w io.Writer) error { _, err := io.WriteString(w, "new"); return err }
	fails := func(w io.Writer) error { return errors.Join(text(w), errors.New("connection lost")) }
	name := filepath.Join(dir, "odd name\n%s 'ü'")
	if err := os.WriteFile(name, []byte("old"), 0o644); err != nil {
		t.Fatal(err)
	}
	link := filepath.Join(dir, "link")
	if err := os.Symlink(name, link); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		write func(io.Writer) error
		want  string
	}{{fails, "old"}, {text, "new"}} {
		err := terminal.WriteFile(nil, link, c.write)
		if (err == nil) != (c.want == "new") {
			t.Error(err)
		}
		if got, err := os.ReadFile(name); err != nil || string(got) != c.want {
			t.Errorf("the file contains %q, want %q (%v)", got, c.want, err)
		}
	}
	if info, err := os.Stat(name); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info.Mode(), err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 2 {
		t.Errorf("files: %v, %v", left, err)
	}
	var out bytes.Buffer
	if err := terminal.WriteFile(&out, "-", text); err != nil || out.String() != "new" {
		t.Errorf("%q, %v", out.String(), err)
	}
	if err := terminal.WriteFile(nil, os.DevNull, text); err != nil {
		t.Error(err)
	}
	if info, err := os.Stat(os.DevNull); err != nil || info.Mode().IsRegular() {
		t.Fatal("a device was replaced by a file")
	}
	if err := terminal.WriteFile(nil, dir, text); err == nil || !strings.Contains(err.Error(), "is a directory") {
		t.Error(err)
	}
}

// In /tmp, another user may have put a link or a pipe in the place of the backup.
func TestWriteBackupInSharedDirectory(t *testing.T) {
	need.Root(t)
	for _, setting := range []string{"symlinks", "fifos"} {
		if on, err := os.ReadFile("/proc/sys/fs/protected_" + setting); err != nil || on[0] == '0' {
			t.Skipf("needs a kernel that protects %s", setting)
		}
	}
	private, shared := t.TempDir(), t.TempDir()
	if err := os.Chmod(shared, 0o777|os.ModeSticky); err != nil {
		t.Fatal(err)
	}
	target, link, pipe := filepath.Join(private, "shadow"), filepath.Join(shared, "link"), filepath.Join(shared, "pipe")
	const other = 65534
	if err := errors.Join(os.WriteFile(target, []byte("old"), 0o600), os.Symlink(target, link), os.Lchown(link, other, other),
		unix.Mkfifo(pipe, 0o666), os.Chown(pipe, other, other)); err != nil {
		t.Fatal(err)
	}
	reader, err := os.OpenFile(pipe, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	for _, name := range []string{link, pipe} {
		err := terminal.WriteFile(nil, name, func(w io.Writer) error {
			_, err := io.WriteString(w, "secret")
			return err
		})
		if !errors.Is(err, fs.ErrPermission) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if got, err := os.ReadFile(target); err != nil || string(got) != "old" {
		t.Errorf("the target of the link contains %q, %v", got, err)
	}
}

func TestPassphrase(t *testing.T) {
	file := filepath.Join(t.TempDir(), "passphrase")
	if err := os.WriteFile(file, []byte(" with spaces \r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv(passphraseVariable, "from the environment")
	if got, err := (passphraseOptions{file}).read(true); err != nil || got != " with spaces " {
		t.Errorf("%q, %v", got, err)
	}
	if got, err := (passphraseOptions{}).read(true); err != nil || got != "from the environment" {
		t.Errorf("%q, %v", got, err)
	}
	if err := os.WriteFile(file, []byte("\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := (passphraseOptions{file}).read(true); err == nil {
		t.Error("an empty passphrase is accepted")
	}
}

func TestScheduleTarget(t *testing.T) {
	t.Setenv("AWS_ENDPOINT_URL", "")
	t.Setenv("AWS_ENDPOINT_URL_S3", "")
	t.Setenv("AWS_REGION", "")
	t.Setenv("AWS_DEFAULT_REGION", "eu-west-1")
	t.Setenv("AWS_SESSION_TOKEN", "token")
	t.Setenv("AWS_ACCESS_KEY_ID", "reader")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")
	var b cluster.Schedule
	if err := (scheduleOptions{}).target("s3://bucket", &b); err == nil || !strings.Contains(err.Error(), "AWS_SECRET_ACCESS_KEY") {
		t.Errorf("without a secret key: %v", err)
	}
	t.Setenv("AWS_SECRET_ACCESS_KEY", "opensesame")
	for to, want := range map[string]cluster.ObjectStore{
		"s3://bucket":              {Bucket: "bucket"},
		"s3://bucket/":             {Bucket: "bucket"},
		"s3://bucket/a b/ü?c#d%20": {Bucket: "bucket", Folder: "a b/ü?c#d%20"},
	} {
		want.Endpoint, want.Region, want.AccessKey, want.SecretKey = "https://s3.eu-west-1.amazonaws.com", "eu-west-1", "reader", "opensesame"
		want.SessionToken = "token"
		b = cluster.Schedule{}
		if err := (scheduleOptions{}).target(to, &b); err != nil || *b.S3 != want || !strings.HasPrefix(to, targetText(b)) {
			t.Errorf("%s: %+v, %v", to, b.S3, err)
		}
	}
	if err := (scheduleOptions{}).target("/mnt/s3://x", &b); err != nil || b.Folder != "/mnt/s3://x" {
		t.Errorf("%+v, %v", b, err)
	}
}

func TestRestoreNamesTheChannels(t *testing.T) {
	var out strings.Builder
	if err := printRestored(&out, report.Restored{Channels: []string{"ops", "beat"}}); err != nil || !strings.Contains(out.String(), "meshctl notify rm ops beat\n") {
		t.Errorf("got %q, %v, want the command that removes the channels", out.String(), err)
	}
}
