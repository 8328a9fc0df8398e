package mirror

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// maxPath and maxDepth limit the memory and the open directories of a walk.
	maxPath, maxDepth = 32 << 10, 2048
	// pageSize is the unit of holes, and of the space that a file takes.
	pageSize = 4 << 10
)

// Entry describes a file of any type. Its IDs are those that containers see.
type Entry struct {
	// Path is "." for the root, and otherwise clean and relative to it. It need not be UTF-8.
	Path string `cbor:"-"`
	// Mode is st_mode, which includes the type.
	Mode uint32 `cbor:"1,keyasint,omitempty"`
	UID  uint32 `cbor:"2,keyasint,omitempty"`
	GID  uint32 `cbor:"3,keyasint,omitempty"`
	// Size is zero unless the file is regular.
	Size int64 `cbor:"4,keyasint,omitempty"`
	// A Writer does not set a time that is zero.
	Mtime, Atime time.Time `cbor:"-"`
	Device       uint64    `cbor:"5,keyasint,omitempty"`
	// Target is the text of a symbolic link.
	Target string `cbor:"6,keyasint,omitempty"`
	// Link is an earlier path of the same file, if this one is a hard link.
	Link string `cbor:"7,keyasint,omitempty"`
	// Xattrs include ACLs and capabilities, in the kernel's format.
	Xattrs []Xattr `cbor:"8,keyasint,omitempty"`
	// Sparse is set if the file has holes. A Writer then leaves out pages of zeros.
	Sparse bool `cbor:"9,keyasint,omitempty"`
}

// kind returns the file type, or zero for a hard link.
func (e *Entry) kind() uint32 {
	if e.Link != "" {
		return 0
	}
	return e.Mode & unix.S_IFMT
}

// split returns the names in a path, or none for the root. It refuses paths that could lead elsewhere.
func split(path string) ([]string, error) {
	if path == "." {
		return nil, nil
	}
	if err := checkLength(path); err != nil {
		return nil, err
	}
	names := strings.Split(path, "/")
	for _, name := range names {
		if !validName(name) {
			return nil, errPath
		}
	}
	return names, nil
}

var errPath = errors.New("not a path inside the volume")

func validName(name string) bool {
	return name != "" && name != "." && name != ".." && !strings.ContainsAny(name, "/\x00")
}

func checkLength(path string) error {
	if len(path) > maxPath || strings.Count(path, "/") >= maxDepth {
		return fmt.Errorf("the path has more than %d bytes or %d levels", maxPath, maxDepth)
	}
	return nil
}

func join(dir, name string) string {
	if dir == "." {
		return name
	}
	return dir + "/" + name
}

// at adds a path to an error, in a form that is safe to print. It returns nil for nil.
func at(path string, err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		err = fmt.Errorf("%w: %w", ErrNoSpace, err)
	}
	return fmt.Errorf("%.200q: %w", path, err)
}

// pathOf returns a path that leads to an open file and no further, even if that is a symbolic link.
func pathOf(fd int) string { return "/proc/self/fd/" + strconv.Itoa(fd) }

// openAt opens a file that child processes do not inherit. Network file systems may interrupt the call.
func openAt(dir int, name string, flags int) (int, error) {
	for {
		if fd, err := unix.Openat(dir, name, flags|unix.O_CLOEXEC, 0o600); !errors.Is(err, unix.EINTR) {
			return fd, err
		}
	}
}

// openHandle returns a handle for whatever has a name. It does not open the file, so it neither waits for a FIFO nor starts a device.
func openHandle(dir int, name string, st *unix.Stat_t) (int, error) {
	fd, err := openAt(dir, name, unix.O_PATH|unix.O_NOFOLLOW)
	if err != nil {
		return -1, err
	}
	if err := unix.Fstat(fd, st); err != nil {
		unix.Close(fd)
		return -1, err
	}
	return fd, nil
}
