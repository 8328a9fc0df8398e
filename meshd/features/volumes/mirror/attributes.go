package mirror

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// maxXattr is the kernel's limit for a value and for the list of names, and maxXattrs ours for all values of a file.
	maxXattr, maxXattrs = 64 << 10, 1 << 20
	// shiftedIDs is the size of the range that userns-remap gives to containers.
	shiftedIDs = 1 << 16
)

// Xattr is an extended attribute.
type Xattr struct{ Name, Value string }

// Shift holds the IDs that the containers' root has on the host. They are zero without userns-remap.
type Shift struct{ UID, GID uint32 }

// toContainer maps an ID of the host. Those below the containers' range move behind it, so that toHost restores every ID.
func toContainer(id, root uint32) uint32 { return rotate(id, root, shiftedIDs) }

func toHost(id, root uint32) uint32 { return rotate(id, shiftedIDs, root) }

// rotate exchanges the first low IDs with the high IDs that follow them.
func rotate(id, low, high uint32) uint32 {
	switch {
	case id < low:
		return id + high
	case id-low < high:
		return id - low
	}
	return id
}

// value returns the value of an attribute after mapping the IDs in it. The kernel refuses values that are malformed.
func (s Shift) value(x Xattr, mapped func(id, root uint32) uint32) []byte {
	const aclHeader, aclEntry, aclUser, aclGroup, capsWithRoot = 4, 8, 2, 8, 24
	v, le := []byte(x.Value), binary.LittleEndian
	shift := func(id []byte, root uint32) { le.PutUint32(id, mapped(le.Uint32(id), root)) }
	switch {
	case x.Name == "security.capability" && len(v) == capsWithRoot:
		shift(v[capsWithRoot-4:], s.UID)
	case strings.HasPrefix(x.Name, "system.posix_acl_"):
		for i := aclHeader; i+aclEntry <= len(v); i += aclEntry {
			switch le.Uint16(v[i:]) {
			case aclUser:
				shift(v[i+4:], s.UID)
			case aclGroup:
				shift(v[i+4:], s.GID)
			}
		}
	}
	return v
}

// HostAttributes returns patterns for the attributes that belong to the host or its file system. XFS shows ACLs a second time as
// trusted.SGI_ACL_*. NFSv4 shows an ACL on every file, which can neither be removed nor stored on a local disk.
func HostAttributes() []string {
	return []string{"security.selinux", "security.evm", "system.nfs4_acl", "system.nfs4_dacl", "system.nfs4_sacl", "btrfs.*", "trusted.SGI_ACL_*"}
}

func ofHost(name string) bool {
	return slices.ContainsFunc(HostAttributes(), func(pattern string) bool {
		prefix, wildcard := strings.CutSuffix(pattern, "*")
		return name == pattern || wildcard && strings.HasPrefix(name, prefix)
	})
}

// xattrNames returns the sorted names of the attributes that are copied.
func xattrNames(fd int) ([]string, error) {
	list, err := sized(func(b []byte) (int, error) { return unix.Flistxattr(fd, b) })
	if needsPath(err) {
		list, err = sized(func(b []byte) (int, error) { return unix.Listxattr(pathOf(fd), b) })
	}
	if err != nil && !errors.Is(err, unix.ENOTSUP) {
		return nil, fmt.Errorf("list extended attributes: %w", err)
	}
	names := slices.DeleteFunc(strings.FieldsFunc(list, func(r rune) bool { return r == 0 }), ofHost)
	slices.Sort(names)
	return names, nil
}

// needsPath reports whether a call has refused the handle of a file that is not open. A path works for all files, but is slower.
func needsPath(err error) bool { return errors.Is(err, unix.EBADF) }

// sized calls get with a buffer that is large enough.
func sized(get func([]byte) (int, error)) (string, error) {
	b := make([]byte, 128)
	n, err := get(b)
	if errors.Is(err, unix.ERANGE) {
		b = make([]byte, maxXattr)
		n, err = get(b)
	}
	if err != nil {
		return "", err
	}
	return string(b[:n]), nil
}

func readXattrs(fd int, s Shift) (all []Xattr, err error) {
	names, err := xattrNames(fd)
	for _, name := range names {
		value, err := sized(func(b []byte) (int, error) { return unix.Getxattr(pathOf(fd), name, b) })
		if errors.Is(err, unix.ENODATA) {
			continue
		} else if err != nil {
			return nil, fmt.Errorf("read attribute %q: %w", name, err)
		}
		if all = append(all, Xattr{name, string(s.value(Xattr{name, value}, toContainer))}); sizeOf(all) > maxXattrs {
			return nil, fmt.Errorf("more than %d bytes of extended attributes", maxXattrs)
		}
	}
	return all, err
}

func sizeOf(all []Xattr) (n int64) {
	for _, x := range all {
		n += int64(len(x.Name) + len(x.Value))
	}
	return n
}

// writeXattrs replaces the attributes of a file. Even a new one may have inherited an ACL.
func writeXattrs(fd int, all []Xattr, s Shift) error {
	names, err := xattrNames(fd)
	if err != nil {
		return err
	}
	for _, name := range names {
		if err := unix.Removexattr(pathOf(fd), name); err != nil {
			return fmt.Errorf("remove attribute %q: %w", name, err)
		}
	}
	for _, x := range all {
		if ofHost(x.Name) {
			continue
		}
		if err := unix.Setxattr(pathOf(fd), x.Name, s.value(x, toHost), 0); err != nil {
			return fmt.Errorf("set attribute %.255q: %w", x.Name, err)
		}
	}
	return nil
}

// setAttributes changes a file whose state is st. The order matters: a new size or owner clears setuid and capabilities, and an ACL
// changes the mode.
func setAttributes(fd int, st *unix.Stat_t, e *Entry, s Shift) error {
	if e.kind() == unix.S_IFREG && st.Size != e.Size {
		if err := unix.Ftruncate(fd, e.Size); err != nil {
			return fmt.Errorf("set size: %w", err)
		}
	}
	if uid, gid := toHost(e.UID, s.UID), toHost(e.GID, s.GID); uid != st.Uid || gid != st.Gid {
		if err := unix.Fchownat(fd, "", int(uid), int(gid), unix.AT_EMPTY_PATH); err != nil {
			return fmt.Errorf("set owner: %w", err)
		}
	}
	if err := writeXattrs(fd, e.Xattrs, s); err != nil {
		return err
	}
	if e.kind() != unix.S_IFLNK {
		if err := setMode(fd, e.Mode&^unix.S_IFMT); err != nil {
			return fmt.Errorf("set mode: %w", err)
		}
	}
	if err := setTimes(fd, e); err != nil {
		return fmt.Errorf("set times: %w", err)
	}
	return nil
}

func setMode(fd int, mode uint32) error {
	if err := unix.Fchmod(fd, mode); !needsPath(err) {
		return err
	}
	return unix.Chmod(pathOf(fd), mode)
}

func setTimes(fd int, e *Entry) (err error) {
	var times [2]unix.Timespec
	for i, t := range []time.Time{e.Atime, e.Mtime} {
		if t.IsZero() {
			times[i].Nsec = unix.UTIME_OMIT
		} else if times[i], err = unix.TimeToTimespec(t); err != nil {
			return err
		}
	}
	if err := unix.UtimesNanoAt(fd, "", times[:], unix.AT_EMPTY_PATH); !errors.Is(err, unix.EINVAL) { // Linux has the flag since 5.8
		return err
	}
	return unix.UtimesNano(pathOf(fd), times[:])
}
