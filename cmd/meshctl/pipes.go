package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"
)

// Files in arguments and stacks may be pipes, such as a shell's <(command) or the named pipes of
// password managers. A pipe may be endless, and often can be read only once. So meshctl reads it
// up to a limit, and passes a file in memory to Docker's commands.

// isPipe reports whether a file is a pipe.
func isPipe(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode()&os.ModeNamedPipe != 0
}

// memoryFile returns a file in memory, and the path under which this process can read it until
// the file is closed.
func memoryFile(name, text string) (*os.File, string, error) {
	fd, err := unix.MemfdCreate(name, unix.MFD_CLOEXEC)
	if err != nil {
		return nil, "", err
	}
	file := os.NewFile(uintptr(fd), name)
	if _, err := file.WriteString(text); err != nil {
		return nil, "", errors.Join(err, file.Close())
	}
	return file, fmt.Sprintf("/proc/self/fd/%d", fd), nil
}

// fileFlags lists Docker's flags for files that its commands read without a limit.
var fileFlags = []string{"env-file", "label-file"}

// limitFiles checks and decodes the files in the flags of a command.
func (t *terminalCLI) limitFiles(cmd *cobra.Command) error {
	for _, flag := range fileFlags {
		f := cmd.Flags().Lookup(flag)
		if f == nil {
			continue
		}
		names, ok := f.Value.(interface{ GetSlice() []string })
		if !ok {
			return fmt.Errorf("--%s: its value has no list of files", flag)
		}
		for i, name := range names.GetSlice() {
			err := checkFile(name)
			if err == nil {
				names.GetSlice()[i], err = t.regularFile(name)
			}
			if err != nil {
				return fmt.Errorf("--%s: %w", flag, err)
			}
		}
	}
	return nil
}

// regularFile returns the path of a regular file with the same text in UTF-8.
func (t *terminalCLI) regularFile(name string) (string, error) {
	info, err := os.Stat(name)
	if err != nil {
		return name, err
	}
	data, err := readFile(name)
	if err != nil {
		return name, err
	}
	text, err := decodeText(name, data)
	if err != nil || info.Mode().IsRegular() && bytes.Equal(data, text) {
		return name, err
	}
	file, path, err := memoryFile("text", string(text))
	t.memoryFiles = append(t.memoryFiles, file) // kept open while the command runs
	return path, err
}
