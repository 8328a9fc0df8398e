package bundle

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
)

// maxLog is how many bytes of meshd's log a bundle has for each node.
const maxLog = 2 << 20

// ownLog returns the end of meshd's log, with that of earlier processes.
func ownLog(ctx context.Context) (text []byte, err error) {
	if info, statErr := os.Stderr.Stat(); statErr == nil && info.Mode().IsRegular() {
		text, err = readFrom("/proc/self/fd/2", max(info.Size()-maxLog-1, 0))
	} else if os.Getenv("JOURNAL_STREAM") != "" {
		ctx, cancel := context.WithTimeout(ctx, fileTimeout)
		defer cancel()
		text, err = exec.CommandContext(ctx, "journalctl", "--unit=meshd", "--lines=10000", "--output=short-iso", "--no-pager").Output()
	} else {
		return nil, errors.New("meshd logs neither to a file nor to the journal")
	}
	if len(text) > maxLog { // the rest of a line may lack the words that mark it as private
		_, text, _ = bytes.Cut(text[len(text)-maxLog:], []byte("\n"))
	}
	return text, err
}

func readFrom(path string, offset int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.NewSectionReader(f, offset, 2*maxLog))
}
