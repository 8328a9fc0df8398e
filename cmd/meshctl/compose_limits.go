package main

import (
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// Limits for the data that a Compose file can make meshctl read. Stack files often come from
// others, and a few lines must not use up the machine's memory.
const (
	// maxFile is the maximum size of a Compose file and of each file that it refers to, in bytes.
	// Managers accept secrets of 500 KiB and configs of 1,000 KiB.
	maxFile = 8 << 20
	// maxExpanded is the maximum size of a Compose file after its aliases have been replaced. The
	// YAML library limits the number of values, but not their size.
	maxExpanded = 64 << 20
	// maxNamed is the maximum total size of the files that a command's Compose files refer to,
	// including the text added by variables. A file counts each time it is used. A few lines can
	// refer to one file a thousand times, and ten variables that each repeat the previous one ten
	// times need ten gigabytes.
	maxNamed = 256 << 20
)

// readAtMost reads r up to limit bytes. name is used in errors.
func readAtMost(r io.Reader, name string, limit int64) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err == nil && int64(len(text)) > limit {
		return nil, tooLarge(name, limit)
	}
	return text, err
}

// readFile reads a file or pipe of at most maxFile bytes.
func readFile(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return readAtMost(f, name, maxFile)
}

func tooLarge(name string, limit int64) error {
	return fmt.Errorf("%s is larger than %d KiB", name, limit>>10)
}

// subtractSize subtracts the size of all strings in a value from left, and each bytes for the value
// itself and those that it contains. The result is negative if they are larger.
func subtractSize(value any, left, each int) int {
	left -= each
	switch v := value.(type) {
	case string:
		return left - len(v)
	case []any:
		for i := 0; i < len(v) && left >= 0; i++ {
			left = subtractSize(v[i], left, each)
		}
	case map[string]any:
		for key, one := range v {
			if left = subtractSize(one, left-len(key), each); left < 0 {
				break
			}
		}
	}
	return left
}

// checkFile returns an error for files that are too large, and for devices except /dev/null and the
// user's terminal. Some are endless, and others act when they are opened: /dev/watchdog restarts the
// machine. It ignores missing files.
func checkFile(name string) error {
	var st unix.Stat_t
	if unix.Stat(name, &st) != nil {
		return nil
	}
	const memory = 1 // major number of /dev/zero and similar devices (devices.txt)
	switch st.Mode & unix.S_IFMT {
	case unix.S_IFREG:
		if st.Size > maxFile {
			return tooLarge(name, maxFile)
		}
		if st.Size == 0 { // files of the kernel also report this size
			_, err := readFile(name)
			return err
		}
	case unix.S_IFCHR:
		switch device := uint64(st.Rdev); {
		case device == unix.Mkdev(memory, 3), device == unix.Mkdev(5, 0), isStandardStream(device): // /dev/null, /dev/tty
		case unix.Major(device) == memory:
			return fmt.Errorf("%s is an endless device", name)
		default:
			return fmt.Errorf("%s is a device", name)
		}
	case unix.S_IFBLK:
		return fmt.Errorf("%s is a disk", name)
	}
	return nil
}

// isStandardStream reports whether this process reads from or writes to a device, which then is a
// terminal: /dev/stdin refers to it.
func isStandardStream(device uint64) bool {
	for fd := range 3 {
		var st unix.Stat_t
		if unix.Fstat(fd, &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFCHR && uint64(st.Rdev) == device {
			return true
		}
	}
	return false
}
