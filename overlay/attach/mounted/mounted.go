// Package mounted rewrites files that containers have bind-mounted, such as /etc/hosts. It changes a file in place,
// because a bind mount refers to the inode. The container would not see a new file at the same path.
package mounted

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// maxFormer is the largest former content in bytes that is restored after an error, unless the new one is larger. Root in the container can make a file
// as large as it likes.
const maxFormer = 1 << 20

// ErrLeased means that a container has a lease on the file (F_SETLEASE of fcntl(2)). Waiting would not help, since the container could take another lease at
// once.
var ErrLeased error = unix.EAGAIN

// Read returns the content of a file, but at most the given number of bytes. If a container has a lease on the file, the error is ErrLeased.
func Read(path string, most int64) ([]byte, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, most))
}

// Write replaces the content of a line-oriented file with text, and creates the file if it is missing. Containers that read the file in one
// call see the former text or the new one, which may have empty lines at its end. If the disk is full, the file keeps its former text. A file
// that already has the text is not written. If a container has a lease on the file, the error is ErrLeased.
func Write(path string, text []byte, perm fs.FileMode) error {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|unix.O_NONBLOCK, perm)
	if err != nil {
		return err
	}
	return errors.Join(write(f, text), f.Close())
}

func write(f *os.File, text []byte) error {
	most := max(maxFormer, len(text))
	former, err := io.ReadAll(io.LimitReader(f, int64(most)+1))
	if err != nil || bytes.Equal(former, text) {
		return err
	}
	// Not all file systems can reserve space.
	if err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, int64(len(text))); errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		return fmt.Errorf("reserve space for %s: %w", f.Name(), err)
	}
	if len(former) > most {
		former = nil
	}
	if err = exchange(f, former, text); err != nil && former != nil {
		_, undo := f.WriteAt(former, 0)
		err = errors.Join(err, undo, f.Truncate(int64(len(former))))
	}
	return err
}

// exchange overwrites the former text while the file has the length of the longer one. A part of one text would be visible otherwise.
func exchange(f *os.File, former, text []byte) error {
	padding := bytes.Repeat([]byte("\n"), max(len(former), len(text))-min(len(former), len(text)))
	if len(former) < len(text) {
		if _, err := f.WriteAt(padding, int64(len(former))); err != nil {
			return err
		}
		padding = nil
	}
	if _, err := f.WriteAt(slices.Concat(text, padding), 0); err != nil {
		return err
	}
	return f.Truncate(int64(len(text)))
}
