package proc

import (
	"io/fs"
	"syscall"
)

// Read reads the beginning of a file of the kernel into buffer, and returns it. It takes a third of the system calls of os.ReadFile,
// which matters for files that are read for each task every few seconds.
func Read(path string, buffer []byte) ([]byte, error) {
	fd, err := syscall.Open(path, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	defer func() { _ = syscall.Close(fd) }() // nothing was written
	n, err := syscall.Read(fd, buffer)
	if err != nil {
		return nil, &fs.PathError{Op: "read", Path: path, Err: err}
	}
	return buffer[:n], nil
}
