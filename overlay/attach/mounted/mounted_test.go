package mounted

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/test/support/need"
)

// A container may read its resolv.conf at any moment.
func TestReadersNeverSeeAnEmptyFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "resolv.conf")
	texts := []string{"nameserver 10.255.0.1\noptions ndots:0\n", "nameserver 10.255.0.1\nsearch a.example b.example\noptions ndots:0\n"}
	if err := Write(path, []byte(texts[0]), 0o644); err != nil {
		t.Fatal(err)
	}
	var done atomic.Bool
	read := make(chan string, 1)
	go func() {
		defer close(read)
		buf := make([]byte, 4096)
		for !done.Load() {
			f, err := os.Open(path)
			if err != nil {
				read <- err.Error()
				return
			}
			n, _ := f.Read(buf) // in one call, as C libraries do
			f.Close()
			// The kernel may have read the length of the file long before its content, so only the first line is certain.
			if text := string(buf[:n]); !strings.HasPrefix(text, "nameserver 10.255.0.1\n") {
				read <- text
				return
			}
		}
	}()
	for i := range 20000 {
		if err := Write(path, []byte(texts[i%2]), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	done.Store(true)
	if text, bad := <-read; bad {
		t.Errorf("a reader saw %q", text)
	}
}

func TestFullDiskKeepsTheFormerText(t *testing.T) {
	need.Root(t)
	dir := t.TempDir()
	if err := unix.Mount("small", dir, "tmpfs", 0, "size=16k"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, 0); err != nil {
			t.Error(err)
		}
	})
	path, former := filepath.Join(dir, "hosts"), []byte("127.0.0.1\tlocalhost\n")
	if err := Write(path, former, 0o644); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "others"), make([]byte, 1<<20), 0o644); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("filling the disk: %v", err)
	}
	if err := Write(path, bytes.Repeat(former, 1000), 0o644); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("write to a full disk: %v", err)
	}
	if text, err := os.ReadFile(path); err != nil || !bytes.Equal(text, former) {
		t.Errorf("%d bytes, %v", len(text), err)
	}
	if err := Write(path, former[:10], 0o644); err != nil {
		t.Errorf("a shorter text: %v", err)
	}
}

// Root in the container can make the file as large as it likes.
func TestWriteToAHugeFile(t *testing.T) {
	path, text := filepath.Join(t.TempDir(), "hosts"), []byte("127.0.0.1\tlocalhost\n")
	if err := errors.Join(os.WriteFile(path, text, 0o644), os.Truncate(path, 1<<40)); err != nil {
		t.Fatal(err)
	}
	if err := Write(path, text, 0o644); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, text) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
}

// Root in a container can take a lease on a file that others have mounted, too, and their programs would wait for it.
func TestGuardPreventsLeases(t *testing.T) {
	path := filepath.Join(t.TempDir(), "resolv.conf")
	if err := Write(path, []byte("nameserver 10.255.0.1\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	lease := func() (release func(), err error) {
		f, err := os.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		_, err = unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_WRLCK)
		return func() { f.Close() }, err
	}
	release, err := lease()
	if err != nil {
		t.Skip("the file system has no leases: ", err)
	}
	if err := Write(path, []byte("nameserver 10.255.0.2\n"), 0o644); !errors.Is(err, ErrLeased) {
		t.Errorf("write during a lease: %v", err)
	}
	if _, err := Read(path, 100); !errors.Is(err, ErrLeased) {
		t.Errorf("read during a lease: %v", err)
	}
	release()
	if text, err := Read(path, 100); err != nil || string(text) != "nameserver 10.255.0.1\n" {
		t.Errorf("read: %q, %v", text, err)
	}
}
