package mirror

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"
)

// fenced returns an empty directory beside the file ../outside/secret, and checks in the end that only that directory has changed.
func fenced(t testing.TB) string {
	top := memoryDir(t)
	check(t, os.Mkdir(top+"/volume", 0o755), os.Mkdir(top+"/outside", 0o755), writeAt(top+"/outside/secret", 0, []byte("secret")))
	describe := func() any { return []any{statOf(t, top).Ctim, describeTree(t, top+"/outside")} }
	before := describe()
	t.Cleanup(func() {
		if diff := cmp.Diff(before, describe()); diff != "" {
			t.Errorf("something changed outside:\n%s", diff)
		}
	})
	return top + "/volume"
}

type discard struct{ io.Writer }

func (discard) Close() error { return nil }

func replay(stream []byte) io.ReadWriteCloser {
	return cut{bytes.NewReader(stream), discard{io.Discard}}
}

func encode(messages ...message) []byte {
	var b bytes.Buffer
	w := newWire(replay(nil), &b)
	for _, m := range append(messages, message{Op: opEnd}) {
		if w.sendNow(&m); m.Op == opData && m.Length == 1 {
			b.WriteByte('x')
		}
	}
	return b.Bytes()
}

func creation(path string, e Entry) message {
	return message{Op: opCreate, Path: path, Entry: e, Bits: minBlockBits}
}

func oneByte(path string, offset int64) message {
	return message{Op: opData, Path: path, Offset: offset, Length: 1, Sums: noise(1, sumSize)}
}

func badStreams() map[string][]byte {
	file := Entry{Mode: unix.S_IFREG | 0o777}
	f := creation("f", file)
	toDir, toFile := creation("l", Entry{Mode: unix.S_IFLNK, Target: "../outside"}), creation("l", Entry{Mode: unix.S_IFLNK, Target: "../outside/secret"})
	return map[string][]byte{
		"parent":              encode(creation("../outside/new", file)),
		"no path":             encode(creation("", file)),
		"root replaced":       encode(creation(".", file)),
		"root removed":        encode(message{Op: opRemove, Path: "."}),
		"create below a link": encode(toDir, creation("l/new", file)),
		"remove below a link": encode(toDir, message{Op: opRemove, Path: "l/secret"}),
		"write to a link":     encode(toFile, oneByte("l", 0)),
		"truncate a link":     encode(toFile, message{Op: opComplete, Path: "l", Entry: file}),
		"write to a FIFO":     encode(creation("p", Entry{Mode: unix.S_IFIFO}), oneByte("p", 0)),
		"hard link outside":   encode(creation("h", Entry{Link: "../outside/secret"})),
		"hard link by a link": encode(toDir, creation("h", Entry{Link: "l/secret"})),
		"rename outside":      encode(f, message{Op: opRename, Path: "f", Text: "../outside/secret"}),
		"negative offset":     encode(f, oneByte("f", -1<<20)),
		"no sums":             encode(f, message{Op: opData, Path: "f", Length: 1}),
		"huge data":           encode(f, message{Op: opData, Path: "f", Length: 1 << 50}),
		"huge message":        {255, 255, 255, 255},
		"no end":              bytes.TrimSuffix(encode(f), encode()),
		"escapes in a name":   encode(creation("\x1b[2J", Entry{})),
		"escapes in an error": encode(message{Op: opFail, Text: strings.Repeat("\x1b[2J", 1000)}),
	}
}

func receiveFenced(t *testing.T, stream []byte) error {
	_, err := NewReceiver(fenced(t), Shift{}).Receive(t.Context(), replay(stream), Pass{})
	if err != nil && (strings.Contains(err.Error(), "\x1b") || len(err.Error()) > 5000) {
		t.Errorf("the error is not fit for a terminal: %q", err)
	}
	return err
}

func TestBadStreams(t *testing.T) {
	for name, stream := range badStreams() {
		t.Run(name, func(t *testing.T) {
			if receiveFenced(t, stream) == nil {
				t.Error("accepted")
			}
		})
	}
	link := Entry{Mode: unix.S_IFLNK | 0o777, Target: "../outside/secret", UID: uint32(os.Getuid()), GID: uint32(os.Getgid())}
	check(t, receiveFenced(t, encode(creation("l", link), message{Op: opComplete, Path: "l", Entry: link}, creation("h", Entry{Link: "l"}))))
}

func FuzzReceive(f *testing.F) {
	for _, stream := range badStreams() {
		f.Add(stream)
	}
	f.Fuzz(func(t *testing.T, stream []byte) { receiveFenced(t, stream) })
}

// No index makes the sender crash or hang.
func FuzzSend(f *testing.F) {
	dir := fenced(f)
	check(f, writeAt(dir+"/f", 1<<16, []byte("a")), os.MkdirAll(dir+"/l/d", 0o755))
	hello := bytes.TrimSuffix(encode(message{Op: opHello, Sums: noise(1, 16)}), encode())
	f.Add(encode(creation("f", Entry{Mode: unix.S_IFREG}), message{Op: opData, Length: 9000, Sums: noise(1, 2*sumSize)}))
	for _, stream := range badStreams() {
		f.Add(stream)
	}
	f.Fuzz(func(t *testing.T, index []byte) {
		NewSender(dir, Shift{}).Send(t.Context(), replay(append(bytes.Clone(hello), index...)), Pass{})
	})
}

func TestWalkWhileFilesAreSwapped(t *testing.T) {
	t.Chdir(fenced(t))
	check(t, os.Mkdir("a", 0o755), writeAt("a/secret", 0, []byte("public")), writeAt("b", 0, []byte("public")),
		os.Symlink("../outside", "c"), os.Symlink("../outside/secret", "d"), unix.Mkfifo("e", 0o600))
	var swapping sync.WaitGroup
	t.Cleanup(swapping.Wait)
	swapping.Go(func() {
		for i := 0; t.Context().Err() == nil; i++ {
			unix.Renameat2(unix.AT_FDCWD, "a", unix.AT_FDCWD, string(rune('b'+i%4)), unix.RENAME_EXCHANGE)
		}
	})
	for read := 0; read < 2000; {
		check(t, Walk(t.Context(), ".", Shift{}, func(f *File) error {
			b, err := io.ReadAll(io.NewSectionReader(f, 0, f.Size))
			if read += min(1, len(b)); string(b) == "secret" {
				return errors.New("read a file outside")
			}
			return err
		}))
	}
}

func TestLimits(t *testing.T) {
	p := newPair(t)
	check(t, writeAt("f", 0, noise(1, 3<<20)))
	a, b := net.Pipe()
	received := make(chan error)
	go func() { _, err := p.to.Receive(t.Context(), b, Pass{Reserve: 1 << 60}); received <- err }()
	_, sent := p.from.Send(t.Context(), a, Pass{})
	if err := <-received; !errors.Is(err, ErrNoSpace) || !errors.Is(sent, ErrNoSpace) {
		t.Errorf("got %v and %v, want ErrNoSpace on both sides", sent, err)
	}
	p.sync()
	p.to.index.memory = 0
	check(t, writeAt("g", 0, nil))
	if _, err := Copy(t.Context(), p.from, p.to, Pass{}); err == nil || !strings.Contains(err.Error(), "too many files") {
		t.Errorf("without memory: %v", err)
	}
}

func TestMissingSourceRemovesNothing(t *testing.T) {
	p := newPair(t)
	check(t, writeAt("f", 0, nil))
	p.sync()
	check(t, os.RemoveAll(p.from.dir))
	if _, err := Copy(t.Context(), p.from, p.to, Pass{}); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v, want that the source does not exist", err)
	}
	statOf(t, p.to.dir, "f")
}

func TestWriter(t *testing.T) {
	dir := fenced(t)
	w, err := NewWriter(dir, Shift{})
	check(t, err)
	defer w.Close()
	add := func(path string, mode uint32, e Entry) error {
		e.Path, e.Mode, e.UID, e.GID, e.Mtime = path, mode, uint32(os.Getuid()), uint32(os.Getgid()), time.Unix(5, 0)
		return w.Add(e, strings.NewReader("text"))
	}
	const file, folder = unix.S_IFREG | 0o600, unix.S_IFDIR | 0o750
	check(t, add("a/b/f", file, Entry{Size: 4}), add("a", folder, Entry{}), add("a/h", file, Entry{Link: "a/b/f"}),
		add("l", folder, Entry{}), add("l/secret", folder, Entry{}), add("l", unix.S_IFLNK, Entry{Target: "../outside"}),
		add("m", unix.S_IFLNK, Entry{Target: "../outside/secret"}), add("m", file, Entry{Size: 2}))
	for _, path := range []string{"l/secret", "l/new/f", "../outside/f", dir + "/f", "a/../f", ".", "", strings.Repeat("d/", maxDepth) + "f"} {
		if add(path, file, Entry{}) == nil {
			t.Errorf("%.50q was accepted", path)
		}
	}
	if err := add("short", file, Entry{Size: 5}); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("truncated content: %v", err)
	}
	check(t, w.Finish())
	if a, h := statOf(t, dir, "a"), statOf(t, dir, "a/h"); a.Mode != folder || a.Mtim.Sec != 5 || h.Nlink != 2 || h.Size != 4 {
		t.Errorf("wrong tree: %q", describeTree(t, dir))
	}
}

func TestACLOfNFSIsLeftOut(t *testing.T) {
	w, err := NewWriter(t.TempDir(), Shift{})
	check(t, err)
	defer w.Close()
	e := Entry{Path: "f", Mode: unix.S_IFREG | 0o600, UID: uint32(os.Getuid()), GID: uint32(os.Getgid()), Xattrs: []Xattr{{"system.nfs4_acl", "acl"}}}
	check(t, w.Add(e, nil), w.Finish())
}
