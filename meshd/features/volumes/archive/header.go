package archive

import (
	"archive/tar"
	"errors"
	"fmt"
	"maps"
	"math"
	"path"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/meshd/features/volumes/mirror"
)

// Prefixes of PAX records.
const xattrRecord, sparseRecord = "SCHILY.xattr.", "GNU.sparse."

// permissions are the bits of a mode without the type.
const permissions = 0o7777

// The key of a record ends at "=". GNU tar escapes it in this way.
var escapeKey, unescapeKey = strings.NewReplacer("%", "%25", "=", "%3D"), strings.NewReplacer("%25", "%", "%3D", "=")

// typeFlags has tar's type for each type of file but sockets, and fileTypes the reverse.
var (
	typeFlags = map[uint32]byte{
		unix.S_IFREG: tar.TypeReg, unix.S_IFDIR: tar.TypeDir, unix.S_IFLNK: tar.TypeSymlink,
		unix.S_IFCHR: tar.TypeChar, unix.S_IFBLK: tar.TypeBlock, unix.S_IFIFO: tar.TypeFifo,
	}
	fileTypes = map[byte]uint32{
		tar.TypeReg: unix.S_IFREG, tar.TypeDir: unix.S_IFDIR, tar.TypeSymlink: unix.S_IFLNK,
		tar.TypeChar: unix.S_IFCHR, tar.TypeBlock: unix.S_IFBLK, tar.TypeFifo: unix.S_IFIFO,
		tar.TypeLink: unix.S_IFREG, tar.TypeCont: unix.S_IFREG, tar.TypeGNUSparse: unix.S_IFREG,
	}
)

// headerOf returns the header of an entry. Names begin with "./", like those of "tar -C DIR -c .".
func headerOf(e mirror.Entry) *tar.Header {
	h := &tar.Header{
		Format: tar.FormatPAX, Typeflag: typeFlags[e.Mode&unix.S_IFMT], Name: "./" + e.Path, Linkname: e.Target,
		Mode: int64(e.Mode & permissions), Uid: int(e.UID), Gid: int(e.GID), ModTime: e.Mtime, AccessTime: e.Atime,
		Devmajor: int64(unix.Major(e.Device)), Devminor: int64(unix.Minor(e.Device)), PAXRecords: map[string]string{},
	}
	switch {
	case e.Path == ".":
		h.Name = "./"
	case e.Link != "":
		h.Typeflag, h.Linkname = tar.TypeLink, "./"+e.Link
	case h.Typeflag == tar.TypeDir:
		h.Name += "/"
	case h.Typeflag == tar.TypeReg:
		h.Size = e.Size
	}
	if !utf8.ValidString(h.Name) || !utf8.ValidString(h.Linkname) {
		h.PAXRecords["hdrcharset"] = "BINARY"
	}
	for _, x := range e.Xattrs {
		h.PAXRecords[xattrRecord+escapeKey.Replace(x.Name)] = x.Value
	}
	return h
}

// entryOf returns the entry for a header, without the first strip folders of its path. The path is empty if it has fewer.
func entryOf(h *tar.Header, strip int) (e mirror.Entry, err error) {
	kind, known := fileTypes[h.Typeflag]
	if !known {
		return e, fmt.Errorf("it has the type %q; incremental and multi-volume archives are not supported", h.Typeflag)
	}
	for _, n := range []int64{int64(h.Uid), int64(h.Gid), h.Devmajor, h.Devminor} {
		if n < 0 || n >= math.MaxUint32 {
			return e, fmt.Errorf("%d is not a valid number of an owner or a device", n)
		}
	}
	e = mirror.Entry{Mode: kind | uint32(h.Mode&permissions), UID: uint32(h.Uid), GID: uint32(h.Gid), Mtime: h.ModTime, Atime: h.AccessTime}
	if e.Path, err = localPath(h.Name, strip); err != nil {
		return e, err
	}
	switch {
	case kind != unix.S_IFDIR && (e.Path == "" || e.Path == "."):
		return e, errors.New("it is not inside the folder that becomes the volume")
	case h.Typeflag == tar.TypeLink:
		if e.Link, _ = localPath(h.Linkname, strip); e.Link == "" {
			return e, errors.New("it is a hard link to a file outside the volume")
		}
	case kind == unix.S_IFLNK:
		e.Target = h.Linkname
	case kind == unix.S_IFREG:
		e.Size = h.Size
		e.Sparse = h.Typeflag == tar.TypeGNUSparse || h.PAXRecords[sparseRecord+"realsize"] != "" || h.PAXRecords[sparseRecord+"size"] != ""
	case kind == unix.S_IFCHR || kind == unix.S_IFBLK:
		e.Device = unix.Mkdev(uint32(h.Devmajor), uint32(h.Devminor))
	}
	e.Xattrs = xattrsOf(h)
	err = addACLs(&e, h)
	return e, err
}

// localPath returns a clean relative path. Like tar, it ignores a leading slash, and counts a leading dot as a folder.
func localPath(name string, strip int) (string, error) {
	parts := strings.FieldsFunc(name, func(r rune) bool { return r == '/' })
	if slices.Contains(parts, "..") {
		return "", errors.New(`its path contains ".."`)
	}
	if len(parts) < strip {
		return "", nil
	}
	return path.Clean(path.Join(parts[strip:]...)), nil
}

// xattrsOf returns the extended attributes that Linux can store. Archives of macOS have others, such as com.apple.provenance.
func xattrsOf(h *tar.Header) (out []mirror.Xattr) {
	for _, key := range slices.Sorted(maps.Keys(h.PAXRecords)) {
		name, ok := strings.CutPrefix(key, xattrRecord)
		if space, _, _ := strings.Cut(name, "."); ok && slices.Contains([]string{"user", "trusted", "security", "system"}, space) {
			out = append(out, mirror.Xattr{Name: unescapeKey.Replace(name), Value: h.PAXRecords[key]})
		}
	}
	return out
}
