package archive

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/klauspost/compress/zstd"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/meshd/features/volumes/mirror"
)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func shell(t *testing.T, dir, script string, input []byte) []byte {
	t.Helper()
	cmd := exec.Command("bash", "-ec", script)
	cmd.Dir, cmd.Stdin, cmd.Stderr = dir, bytes.NewReader(input), t.Output()
	out, err := cmd.Output()
	check(t, err)
	return out
}

// oddTree returns a directory with all that tar can hold.
func oddTree(t *testing.T) string {
	dir := t.TempDir()
	shell(t, dir, `long=$(printf %0200d 0); mkdir -p $long/$long empty; echo data >file; : >$'\xff\n-'; ln file $long/$long/hard
		ln -s /etc/$long link; mkfifo fifo; truncate -s 1M holes $long/sparse; seq 3000 | tee -a $long/sparse >tail; truncate -s 2M tail
		if [ $UID = 0 ]; then mknod null c 1 3; chown -h 3000000:70 file link .; fi
		chmod 4751 file; chmod 2750 .; touch -d '1969-01-01 00:00:00.123456789' file`, nil)
	acl := mirror.Entry{}
	check(t, addACLs(&acl, &tar.Header{PAXRecords: map[string]string{"SCHILY.acl.access": "user::rw-,group::---,other::---,user:db:rw-:54321,mask::rw-"}}))
	for name, value := range map[string]string{"user.a=b%3D": "\x00\xff\n", "user.empty": "", acl.Xattrs[0].Name: acl.Xattrs[0].Value} {
		check(t, unix.Setxattr(filepath.Join(dir, "tail"), name, []byte(value), 0))
	}
	return dir
}

func listing(t *testing.T, dir string) (out []string) {
	check(t, mirror.Walk(t.Context(), dir, mirror.Shift{}, func(f *mirror.File) error {
		e, sum := f.Entry, sha256.New()
		if e.Atime = (time.Time{}); e.Mode&unix.S_IFMT == unix.S_IFREG && e.Link == "" {
			io.Copy(sum, io.NewSectionReader(f, 0, e.Size))
		}
		out = append(out, fmt.Sprintf("%+v %x", e, sum.Sum(nil)))
		return nil
	}))
	return out
}

func unpack(t *testing.T, dir string, data []byte, strip int) error {
	w, err := mirror.NewWriter(dir, mirror.Shift{})
	check(t, err)
	defer w.Close()
	if err := extract(t.Context(), bytes.NewReader(data), strip, w.Add); err != nil {
		return err
	}
	return w.Finish()
}

func TestCopiesAreExactAndGNUTarAgrees(t *testing.T) {
	dir := oddTree(t)
	same := func(what, copied string) {
		t.Helper()
		if diff := cmp.Diff(listing(t, dir), listing(t, copied)); diff != "" {
			t.Errorf("%s: %s", what, diff)
		}
	}
	var own bytes.Buffer
	check(t, writeTree(t.Context(), &own, dir, mirror.Shift{}))
	check(t, writeEnd(&own))
	if own.Len() > 1<<20 {
		t.Errorf("the archive has %d bytes, want none for holes", own.Len())
	}
	byTar := t.TempDir()
	shell(t, byTar, "tar -xp --xattrs --xattrs-include='*'", own.Bytes())
	same("unpacked by GNU tar", byTar)
	for script, strip := range map[string]int{
		"cat": 0, "tar -cSz --xattrs .": 0, "tar -cS --sparse-version=0.0 --acls --xattrs --xattrs-exclude='system.*' $PWD": strings.Count(dir, "/"),
	} {
		copied := t.TempDir()
		check(t, unpack(t, copied, shell(t, dir, script, own.Bytes()), strip))
		same(script, copied)
	}
}

func tarOf(headers ...tar.Header) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, h := range headers {
		h.Uid, h.Gid, h.Mode = h.Uid+os.Getuid(), os.Getgid(), 0o700
		w.WriteHeader(&h)
		w.Write(make([]byte, h.Size))
	}
	w.Close()
	return b.Bytes()
}

func gzipOf(data []byte) []byte {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	w.Write(data)
	w.Close()
	return b.Bytes()
}

func samples() [][]byte {
	plain := tarOf(tar.Header{Name: "BZh", Size: 1100}, tar.Header{Name: "é", PAXRecords: map[string]string{"SCHILY.acl.access": "user:1:rw-"}})
	z, _ := zstd.NewWriter(nil)
	return [][]byte{plain, slices.Concat(gzipOf(plain[:700]), gzipOf(plain[700:])), z.EncodeAll(plain, nil)}
}

func ignore(mirror.Entry, io.Reader) error { return nil }

func TestEveryTruncationFails(t *testing.T) {
	for i, data := range samples() {
		for n := range len(data) + 1 {
			if err := extract(t.Context(), bytes.NewReader(data[:n]), 0, ignore); (err == nil) != (n == len(data)) {
				t.Fatalf("sample %d, %d of %d bytes: %v", i, n, len(data), err)
			}
		}
		check(t, extract(t.Context(), bytes.NewReader(append(data, make([]byte, 9000)...)), 0, ignore)) // as bsdtar pads it
	}
}

func TestBadArchives(t *testing.T) {
	outside := t.TempDir()
	shell(t, outside, "echo secret >file", nil)
	before := listing(t, outside)
	link, good := tar.Header{Name: "out", Typeflag: tar.TypeSymlink, Linkname: outside}, tarOf(tar.Header{Name: "a"})
	wrongSum := gzipOf(good)
	wrongSum[len(wrongSum)-5]++
	for want, data := range map[string][]byte{
		`contains ".."`:    tarOf(tar.Header{Name: "../" + filepath.Base(outside) + "/file"}),
		"not a directory":  tarOf(link, tar.Header{Name: "out/file"}),
		"hard link to":     tarOf(link, tar.Header{Name: "a", Typeflag: tar.TypeLink, Linkname: "out/file"}),
		"outside":          tarOf(tar.Header{Name: "a", Typeflag: tar.TypeLink, Linkname: "../file"}),
		"not inside":       tarOf(tar.Header{Name: ".", Typeflag: tar.TypeSymlink, Linkname: outside}),
		"of an owner":      tarOf(tar.Header{Name: "a", Uid: -1 << 30}),
		"incremental":      tarOf(tar.Header{Name: "a", Typeflag: 'D'}),
		"numeric ID":       tarOf(tar.Header{Name: "a", PAXRecords: map[string]string{"SCHILY.acl.access": "user:ann:rw-"}}),
		"no files":         tarOf(),
		"were joined":      slices.Concat(good, good),
		"invalid checksum": wrongSum,
		"not a tar file":   bytes.Repeat([]byte("SELECT 1;\n"), 99),
	} {
		if err := unpack(t, t.TempDir(), data, 0); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
	if err := unpack(t, t.TempDir(), tarOf(tar.Header{Name: "dir/a"}, tar.Header{Name: "b"}), 1); err == nil {
		t.Error("stripping a folder has dropped a file beside it")
	}
	check(t, unpack(t, t.TempDir(), tarOf(tar.Header{Name: outside + "/file"}), 0))
	if diff := cmp.Diff(before, listing(t, outside)); diff != "" {
		t.Errorf("files outside have changed: %s", diff)
	}
}

func TestManyHolesFitIntoAMap(t *testing.T) {
	var all []mirror.Extent
	for i := range int64(maxExtents) {
		all = append(all, mirror.Extent{Offset: i << 40, Length: 4096}, mirror.Extent{Offset: i<<40 + 8192, Length: 4096})
	}
	few := fewExtents(slices.Values(all))
	for i := range int64(maxExtents) {
		if want := (mirror.Extent{Offset: i << 40, Length: 3 * 4096}); few[i] != want {
			t.Fatalf("got %v, want %v", few[i], want)
		}
	}
	var b bytes.Buffer
	check(t, writeSparseHeader(&b, headerOf(mirror.Entry{Path: "a", Mode: unix.S_IFREG, Size: 1 << 60}), few))
	_, err := tar.NewReader(&b).Next()
	check(t, err)
}

func FuzzExtract(f *testing.F) {
	for _, data := range samples() {
		f.Add(data, uint8(0))
	}
	f.Fuzz(func(t *testing.T, data []byte, strip uint8) {
		extract(t.Context(), bytes.NewReader(data), int(strip), func(e mirror.Entry, _ io.Reader) error {
			if !filepath.IsLocal(e.Path) || e.Link != "" && !filepath.IsLocal(e.Link) || e.Size < 0 {
				t.Errorf("accepted %+v", e)
			}
			return nil
		})
	})
}
