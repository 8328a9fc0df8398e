package mirror

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/test/support/need"
)

// tick exceeds the step of the kernel's coarse clock.
const tick = 25 * time.Millisecond

func check(t testing.TB, errs ...error) {
	t.Helper()
	for i, err := range errs {
		if err != nil {
			t.Fatalf("step %d: %v", i+1, err)
		}
	}
}

func needRoot(t *testing.T) {
	need.Root(t)
}

// memoryDir returns a directory whose sync does not wait for other tests, if the kernel's tmpfs has all attributes.
func memoryDir(t testing.TB) string {
	dir, err := os.MkdirTemp("/dev/shm", "meshd-mirror")
	t.Cleanup(func() { os.RemoveAll(dir) })
	if err != nil || unix.Setxattr(dir, "user.a", nil, 0) != nil || unix.Removexattr(dir, "user.a") != nil || os.Getenv("MIRROR_ON_DISK") != "" {
		return t.TempDir()
	}
	return dir
}

// pair is a tree and its copy. The tree is the working directory.
type pair struct {
	*testing.T
	from *Sender
	to   *Receiver
}

func newPair(t *testing.T) *pair {
	p := &pair{t, NewSender(t.TempDir(), Shift{}), NewReceiver(memoryDir(t), Shift{})}
	p.from.settle = tick
	t.Chdir(p.from.dir)
	return p
}

// settle lets the time pass after which the sender trusts time stamps.
func (p *pair) settle() { time.Sleep(2 * tick) }

func (p *pair) needTimeStamps() {
	if m, _ := Mark(p.Context(), "."); m.device == 0 {
		p.Skip("the temporary directory is not on ext4, XFS or Btrfs")
	}
}

// sync runs a pass and compares the trees.
func (p *pair) sync() Stats {
	p.Helper()
	stats, err := Copy(p.Context(), p.from, p.to, Pass{})
	check(p, err)
	if diff := cmp.Diff(describeTree(p, p.from.dir), describeTree(p, p.to.dir)); diff != "" {
		p.Fatalf("the copy differs (-source +copy):\n%s", diff)
	}
	return stats
}

// describeTree describes all files without the package's own code.
func describeTree(t testing.TB, root string) map[string]string {
	tree, first := map[string]string{}, map[uint64]string{}
	var visit func(short, path string)
	visit = func(short, path string) {
		var st unix.Stat_t
		check(t, unix.Lstat(short, &st))
		if first[st.Ino] == "" {
			first[st.Ino] = path
		}
		target, _ := os.Readlink(short)
		tree[path] = fmt.Sprintf("%o %d:%d %v dev %d -> %q = %q %q", st.Mode, st.Uid, st.Gid, st.Mtim, st.Rdev, target, first[st.Ino], xattrsOf(t, short))
		kind := st.Mode & unix.S_IFMT
		if kind != unix.S_IFDIR && kind != unix.S_IFREG {
			return
		}
		f, err := os.OpenFile(short, unix.O_NOATIME, 0)
		check(t, err)
		defer f.Close()
		if kind == unix.S_IFREG {
			h := sha256.New()
			io.CopyN(h, f, 64<<20)
			tree[path] += fmt.Sprintf(" %d names, %d bytes %.8x", st.Nlink, st.Size, h.Sum(nil))
			return
		}
		names, err := f.Readdirnames(0)
		check(t, err)
		for _, name := range slices.Sorted(slices.Values(names)) {
			visit(fmt.Sprintf("/proc/self/fd/%d/%s", f.Fd(), name), filepath.Join(path, name))
		}
	}
	visit(root, ".")
	return tree
}

func xattrsOf(t testing.TB, path string) map[string]string {
	all, buf := map[string]string{}, make([]byte, 4096)
	n, err := unix.Llistxattr(path, buf)
	check(t, err)
	for name := range strings.SplitSeq(string(buf[:n]), "\x00") {
		if name != "" && name != "security.selinux" && !strings.HasPrefix(name, "trusted.SGI_") {
			n, err := unix.Lgetxattr(path, name, buf)
			check(t, err)
			all[name] = string(buf[:n])
		}
	}
	return all
}

func noise(seed byte, n int) []byte {
	b := make([]byte, n)
	rand.NewChaCha8([32]byte{seed}).Read(b)
	return b
}

func writeAt(path string, offset int64, b []byte) error {
	return withFile(path, func(f *os.File) error { _, err := f.WriteAt(b, offset); return err })
}

func withFile(path string, use func(*os.File) error) error {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW, 0o644)
	if err != nil {
		return err
	}
	defer f.Close()
	return use(f)
}

func punchAt(path string, offset, length int64) error {
	return withFile(path, func(f *os.File) error {
		return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, length)
	})
}

func touch(path string, sec, nsec int64) error {
	return unix.UtimesNanoAt(unix.AT_FDCWD, path, []unix.Timespec{{Sec: 7, Nsec: 8}, {Sec: sec, Nsec: nsec}}, unix.AT_SYMLINK_NOFOLLOW)
}

func statOf(t testing.TB, path ...string) (st unix.Stat_t) {
	check(t, unix.Lstat(filepath.Join(path...), &st))
	return st
}

func words(w ...uint32) []byte {
	b, _ := binary.Append(nil, binary.LittleEndian, w)
	return b
}

// acl returns an ACL that names a user and a group.
func acl(user, group uint32) []byte {
	const rwx, none = 7 << 16, 1<<32 - 1
	return words(2, 1|rwx, none, 2|rwx, user, 4, none, 8|rwx, group, 16|rwx, none, 32, none)
}

// capability returns CAP_NET_BIND_SERVICE for the user namespace with a root.
func capability(root uint32) []byte { return words(0x03000001, 1<<10, 0, 0, 0, root) }

// cut is a connection that breaks after some bytes were read from it.
type cut struct {
	io.Reader
	io.WriteCloser
}
