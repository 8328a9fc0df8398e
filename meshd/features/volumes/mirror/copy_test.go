package mirror

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

var seeds = flag.Uint64("mirror.seeds", 2, "number of seeds of TestRandomChanges")

func TestCopyIsExact(t *testing.T) {
	needRoot(t)
	p := newPair(t)
	root, err := os.OpenRoot(".")
	check(t, err)
	defer root.Close()
	deep := strings.Repeat(strings.Repeat("d", 255)+"/", 20)
	check(t,
		root.MkdirAll(deep, 0o755), root.WriteFile(deep+"f", []byte("deep"), 0o600), root.Link(deep+"f", "shallow"),
		writeAt("\xff\n\x1b[2J -", 0, nil), touch("\xff\n\x1b[2J -", -1e9, 1),
		writeAt("program", 0, noise(1, 3<<20+5)), os.Chown("program", 70, 1<<31), unix.Chmod("program", 0o6755),
		unix.Setxattr("program", "security.capability", capability(0), 0), touch("program", 1<<33, 999999999),
		unix.Setxattr("program", "user.\xfe", noise(2, 1000), 0), unix.Setxattr("program", "user.empty", nil, 0),
		writeAt("sparse", 1<<40, []byte("end")), writeAt("sparse", 4096, []byte("start")), os.Truncate("sparse", 1<<41),
		writeAt("zeros", 0, make([]byte, 1<<20)),
		os.Symlink("/nowhere/\xff", "symlink"), os.Lchown("symlink", 3, 4), touch("symlink", 0, 0), os.Link("symlink", "symlink2"),
		unix.Lsetxattr("symlink", "trusted.a", []byte("b"), 0),
		unix.Mkfifo("fifo", 0o640), unix.Mknod("socket", unix.S_IFSOCK|0o777, 0),
		unix.Mknod("char", unix.S_IFCHR|0o600, int(unix.Mkdev(60, 70000))), unix.Mknod("block", unix.S_IFBLK, int(unix.Mkdev(60, 1))),
		os.Mkdir("closed", 0), unix.Setxattr("zeros", "system.posix_acl_access", acl(5, 6), 0),
		unix.Setxattr(".", "system.posix_acl_default", acl(7, 8), 0), os.Chown(".", 999, 998), unix.Chmod(".", 0o3750),
	)
	if stats, err := Copy(t.Context(), p.from, p.to, Pass{}); err != nil || stats.Bytes < 4<<20 || stats.Bytes > 8<<20 {
		t.Fatalf("copied %+v, want the size without holes: %v", stats, err)
	}
	if sparse, zeros := statOf(t, p.to.dir, "sparse").Blocks, statOf(t, p.to.dir, "zeros").Blocks; sparse > 64 || zeros < 2048 {
		t.Errorf("holes take %d sectors and zeros %d, want as many as in the source", sparse, zeros)
	}
	if a, b := statOf(t, "program").Atim, statOf(t, p.to.dir, "program").Atim; a != b || a.Sec != 7 {
		t.Errorf("access times are %v and %v, want them unchanged", a, b)
	}
	p.sync()

	// Writing clears capabilities, and new files inherit an ACL.
	check(t, writeAt("program", 5, []byte("x")), unix.Setxattr("program", "security.capability", capability(0), 0),
		unix.Removexattr("program", "user.empty"), os.Rename("fifo", "closed/fifo"), os.RemoveAll(deep[:255]), punchAt("zeros", 0, 1<<20))
	p.sync()
	if zeros := statOf(t, p.to.dir, "zeros").Blocks; zeros > 64 {
		t.Errorf("a new hole takes %d sectors", zeros)
	}
}

func TestShiftedIDs(t *testing.T) {
	needRoot(t)
	p := newPair(t)
	p.from.shift, p.to.shift = Shift{100000, 200000}, Shift{300000, 400000}
	check(t, writeAt("f", 0, nil), os.Chown("f", 100070, 200071), unix.Setxattr("f", "security.capability", capability(100000), 0),
		unix.Setxattr("f", "system.posix_acl_access", acl(100001, 200002), 0))
	_, err := Copy(t.Context(), p.from, p.to, Pass{})
	check(t, err)
	want := map[string]string{"system.posix_acl_access": string(acl(300001, 400002))}
	got, st := xattrsOf(t, p.to.dir+"/f"), statOf(t, p.to.dir, "f")
	want["security.capability"] = string(capability(300000))
	if st.Uid != 300070 || st.Gid != 400071 || !maps.Equal(got, want) || statOf(t, p.to.dir).Uid != 0 {
		t.Errorf("owner %d:%d with %q, want 300070:400071 with %q, in a directory of the host's root", st.Uid, st.Gid, got, want)
	}
}

// interrupt runs a pass of which the receiver gets at most n bytes.
func (p *pair) interrupt(n int64) (sent, received error) {
	a, b := net.Pipe()
	var sending sync.WaitGroup
	sending.Go(func() { _, sent = p.from.Send(p.Context(), a, Pass{}) })
	_, received = p.to.Receive(p.Context(), cut{io.LimitReader(b, n), b}, Pass{})
	sending.Wait()
	return sent, received
}

func TestOnlyDifferencesTravel(t *testing.T) {
	p := newPair(t)
	const block = 1 << minBlockBits
	want := func(what string, sent int64, errs ...error) {
		t.Helper()
		check(t, errs...)
		p.settle()
		if got := p.sync().Sent; got != sent {
			t.Errorf("%s: sent %d bytes, want %d", what, got, sent)
		}
	}
	check(t, os.Mkdir("d", 0o755), writeAt("d/f", 0, noise(1, 3<<20)), touch("d/f", 1, 0))
	if sent, received := p.interrupt(5 << 19); sent == nil || received == nil {
		t.Fatalf("an interrupted pass returned %v and %v", sent, received)
	}
	want("interruption", 1<<20)
	want("restored mtime", block, writeAt("d/f", 1<<20, []byte("new")), touch("d/f", 1, 0))
	want("renames", 0, os.Rename("d/f", "d/g"), os.Rename("d", "e"))
	p.from = NewSender(p.from.dir, Shift{})
	want("new sender", 0)
	p.to = NewReceiver(p.to.dir, Shift{})
	want("data lost in a power cut", block, writeAt(p.to.dir+"/e/g", 0, make([]byte, 99)), touch(p.to.dir+"/e/g", 1, 0))
	want("copy emptied", 3<<20, os.RemoveAll(p.to.dir+"/e"))
}

func TestWhenFilesAreReadAgain(t *testing.T) {
	p := newPair(t)
	p.needTimeStamps()
	want := func(what string, changed int64) {
		t.Helper()
		if got := p.sync().Changed; got != changed {
			t.Errorf("%s: read %d entries, want %d", what, got, changed)
		}
	}
	check(t, writeAt("f", 0, []byte("a")))
	p.from.settle = time.Hour
	want("first pass", 2)
	p.from.settle = tick
	p.settle()
	want("changed shortly before the previous pass", 2)
	want("quiet", 0)
	p.from.seeded.boot = p.from.seeded.boot.Add(time.Second)
	want("clock set back", 2)
}

// mapped returns the memory of a new file, with a dirty page.
func mapped(t *testing.T, path string) (b []byte) {
	check(t, writeAt(path, 0, noise(1, pageSize)), withFile(path, func(f *os.File) (err error) {
		b, err = unix.Mmap(int(f.Fd()), 0, pageSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		return err
	}))
	t.Cleanup(func() { unix.Munmap(b) })
	b[0]++
	return b
}

func TestWritesThroughMmap(t *testing.T) {
	for _, dir := range []string{t.TempDir(), memoryDir(t)} {
		p := newPair(t)
		p.from.dir = dir
		b := mapped(t, dir+"/f")
		p.settle()
		p.sync()
		b[0]++
		p.sync()
	}
}

func TestMoment(t *testing.T) {
	newPair(t).needTimeStamps()
	b := mapped(t, "mapped")
	check(t, os.Mkdir("d", 0o755), writeAt("d/gone", 0, nil), writeAt("quiet", 0, nil))
	time.Sleep(settleTime)
	m, err := Mark(t.Context(), ".")
	check(t, err, os.Remove("d/gone"))
	b[0]++
	for _, want := range [][]string{{"d", "mapped"}, {".", "d", "mapped", "quiet"}} {
		if got, err := m.Changed(t.Context(), "."); err != nil || !slices.Equal(got, want) {
			t.Errorf("changed: %q, %v, want %q", got, err, want)
		}
		m.boot = m.boot.Add(time.Minute)
	}
}

func TestRateProgressAndEnds(t *testing.T) {
	source, target := t.TempDir(), memoryDir(t)
	synctest.Test(t, func(t *testing.T) {
		from, to, seed := NewSender(source, Shift{}), NewReceiver(target, Shift{}), byte(0)
		run := func(ctx context.Context, progress func(Stats)) error {
			seed++
			check(t, writeAt(source+"/f", 0, noise(seed, 3<<20)))
			_, err := Copy(ctx, from, to, Pass{Rate: 1 << 20, Last: true, Progress: progress})
			return err
		}
		var done []int64
		began := time.Now()
		check(t, run(t.Context(), func(s Stats) { done = append(done, s.Bytes>>20) }))
		if took := time.Since(began).Round(time.Second / 5); took != 3*time.Second || !slices.Equal(slices.Compact(done), []int64{1, 2, 3}) {
			t.Errorf("took %v with progress %v, want 3s and each MiB", took, done)
		}
		if err := run(t.Context(), func(Stats) { os.Truncate(source+"/f", 1) }); !errors.Is(err, ErrChanged) {
			t.Errorf("a write during the last pass: %v", err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		if err := run(ctx, func(Stats) { cancel() }); !errors.Is(err, context.Canceled) {
			t.Errorf("a canceled pass: %v", err)
		}
	})
}

// scramble tries a random change below dir. Symbolic links lead nowhere.
func scramble(r *rand.Rand, dir string) {
	pick := func() string {
		path := dir
		for range 1 + r.IntN(3) {
			path += "/" + string(rune('a'+r.IntN(4)))
			if st, err := os.Lstat(path); err != nil || !st.IsDir() {
				break
			}
		}
		return path
	}
	size := func() int64 {
		return []int64{r.Int64N(100), r.Int64N(8) * pageSize, r.Int64N(1 << 16), r.Int64N(1 << r.IntN(22))}[r.IntN(4)]
	}
	switch path := pick(); r.IntN(18) {
	case 0, 1:
		os.Mkdir(path, 0o755)
	case 2:
		os.RemoveAll(path)
	case 3:
		unix.Rename(path, pick())
	case 4:
		unix.Renameat2(unix.AT_FDCWD, path, unix.AT_FDCWD, pick(), unix.RENAME_EXCHANGE)
	case 5, 6:
		os.Link(path, pick())
	case 7:
		os.Symlink(fmt.Sprint("missing/", r.IntN(9)), path)
	case 8:
		unix.Mkfifo(path, 0o600)
	case 9:
		os.Truncate(path, size())
	case 10:
		punchAt(path, size(), size())
	case 11:
		unix.Chmod(path, 0o700|r.Uint32N(0o10000))
	case 12:
		unix.Lsetxattr(path, []string{"user.a", "system.posix_acl_default"}[r.IntN(2)], acl(r.Uint32N(9), 1), 0)
	case 13:
		os.Lchown(path, r.IntN(3), r.IntN(3))
	case 14:
		writeAt(path, size(), make([]byte, size()))
	default:
		writeAt(path, size(), noise(byte(r.IntN(3)), int(size())))
		touch(path, 1, 0)
	}
}

// Whatever has happened before, one undisturbed pass makes the copy exact.
func TestRandomChanges(t *testing.T) {
	for seed := range *seeds {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			p, r := newPair(t), rand.New(rand.NewPCG(seed, 0))
			change := func(dir string, most int) {
				for range r.IntN(most) {
					scramble(r, dir)
				}
			}
			for range 60 {
				change(p.from.dir, 20)
				switch r.IntN(8) {
				case 0, 1:
					p.interrupt(r.Int64N(1 << r.IntN(18)))
				case 2:
					var changing sync.WaitGroup
					changing.Go(func() { change(p.from.dir, 200) })
					_, err := Copy(t.Context(), p.from, p.to, Pass{})
					changing.Wait()
					check(t, err)
				case 3:
					change(p.to.dir, 10)
					p.to = NewReceiver(p.to.dir, Shift{})
				case 4:
					p.settle()
					fallthrough
				default:
					p.sync()
				}
			}
			p.sync()
			if p.to.index.forget(&p.to.index.root); p.to.index.memory != newBudget() || p.to.index.bytes != 0 {
				t.Errorf("an emptied index still counts %d bytes of memory", newBudget()-p.to.index.memory)
			}
		})
	}
}

func TestLargeBlocks(t *testing.T) {
	p := newPair(t)
	p.sync()
	p.from.index.bytes = 1 << 40
	check(t, writeAt("f", 5000, []byte("a")), writeAt("f", 50000, []byte("b")), writeAt("f", 3<<20, noise(1, 1<<20+1)))
	p.sync()
	check(t, punchAt("f", 0, 10000))
	if sent := p.sync().Sent; sent != chunkSize {
		t.Errorf("sent %d bytes, want one block of %d", sent, chunkSize)
	}
}
