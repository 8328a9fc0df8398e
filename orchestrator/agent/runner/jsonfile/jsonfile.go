// Package jsonfile reads a container's log from the files of Docker's json-file logging driver.
//
// The engine's API returns the same lines, but it makes one system call per line and takes five times the CPU time.
package jsonfile

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/meshd/meshd/orchestrator/logs"
)

const (
	// maxLine is the limit for an encoded line. The engine splits lines at 16 KiB, but attributes may be long.
	maxLine   = 4 << 20
	blockSize = 64 << 10
)

// Log is a container's log as it was when it was opened. It stays readable if the engine rotates it or removes the container.
type Log struct {
	files []file // the newest is first
}

type file struct {
	*os.File
	info fs.FileInfo
}

// Open opens the log of a container. The error is errors.ErrUnsupported if the log has another driver or is compressed.
func Open(c container.InspectResponse) (*Log, error) {
	if c.HostConfig == nil || c.HostConfig.LogConfig.Type != "json-file" {
		return nil, errors.ErrUnsupported
	}
	options := c.HostConfig.LogConfig.Config
	if compressed, _ := strconv.ParseBool(options["compress"]); compressed {
		return nil, errors.ErrUnsupported
	}
	l := &Log{}
	err := l.add(c.LogPath)
	// A rotation moves files to higher numbers. So this order may meet a file twice, but misses none.
	count, _ := strconv.Atoi(options["max-file"])
	for i := 1; i < count && err == nil; i++ {
		if failed := l.add(fmt.Sprint(c.LogPath, ".", i)); !errors.Is(failed, fs.ErrNotExist) {
			err = failed
		}
	}
	if err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}

func (l *Log) add(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err != nil || slices.ContainsFunc(l.files, func(other file) bool { return os.SameFile(other.info, info) }) {
		return errors.Join(err, f.Close())
	}
	l.files = append(l.files, file{f, info})
	return nil
}

// Close closes the files.
func (l *Log) Close() {
	for _, f := range l.files {
		f.Close()
	}
}

// Read is like logs.Source.Logs without Follow. It skips damaged lines, such as those of a power cut, and reports them at the end.
func (l *Log) Read(ctx context.Context, o logs.Options, line func(logs.Line) error) error {
	parts, err := l.last(o.Tail)
	if err != nil {
		return err
	}
	var damage error
	for _, part := range parts {
		lines := bufio.NewScanner(part)
		lines.Buffer(make([]byte, blockSize), maxLine)
		lines.Split(completeLines)
		for lines.Scan() && ctx.Err() == nil {
			next, err := decode(lines.Bytes())
			if err != nil {
				damage = fmt.Errorf("the engine's log file has damaged lines: %w", err)
			}
			selected := next.Stderr && o.Stderr || !next.Stderr && o.Stdout
			if err != nil || !selected || next.Time.Before(o.Since) {
				continue
			}
			if err := line(next); err != nil {
				return err
			}
		}
		if err := errors.Join(lines.Err(), ctx.Err()); err != nil {
			return err
		}
	}
	return damage
}

// completeLines is a bufio.SplitFunc that omits a last line which the engine is still writing.
func completeLines(data []byte, _ bool) (advance int, line []byte, err error) {
	if line, _, found := bytes.Cut(data, []byte("\n")); found {
		return len(line) + 1, line, nil
	}
	return 0, nil, nil
}

// last returns the parts of the files that have the last n lines, or all lines if n is negative. The oldest is first.
func (l *Log) last(n int) (parts []io.Reader, err error) {
	for _, f := range l.files {
		var start int64
		if n >= 0 {
			start, n, err = f.startOfLast(n)
			if err != nil {
				return nil, err
			}
		}
		parts = append(parts, io.NewSectionReader(f, start, f.info.Size()-start))
		if n == 0 {
			break
		}
	}
	slices.Reverse(parts)
	return parts, nil
}

// startOfLast returns the offset of the last n complete lines, and how many of them the file lacks.
func (f file) startOfLast(n int) (start int64, lacking int, err error) {
	block, ends := make([]byte, blockSize), 0
	for end := f.info.Size(); end > 0; end = start {
		start = max(end-blockSize, 0)
		read, err := f.ReadAt(block[:end-start], start)
		if err != nil && !errors.Is(err, io.EOF) { // older engines truncate their only file to rotate it
			return 0, 0, err
		}
		for i := bytes.LastIndexByte(block[:read], '\n'); i >= 0; i = bytes.LastIndexByte(block[:i], '\n') {
			if ends == n {
				return start + int64(i) + 1, 0, nil
			}
			ends++
		}
	}
	return 0, n - ends, nil
}

func decode(text []byte) (logs.Line, error) {
	var entry struct {
		Log    string            `json:"log"`
		Stream string            `json:"stream"`
		Time   time.Time         `json:"time"`
		Attrs  map[string]string `json:"attrs"`
	}
	if err := json.Unmarshal(text, &entry); err != nil {
		return logs.Line{}, err
	}
	return logs.Line{Time: entry.Time, Stderr: entry.Stream == "stderr", Attrs: encodeAttrs(entry.Attrs), Data: []byte(entry.Log)}, nil
}

func encodeAttrs(attrs map[string]string) string {
	if len(attrs) == 0 {
		return ""
	}
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(attrs)) {
		pairs = append(pairs, url.QueryEscape(name)+"="+url.QueryEscape(attrs[name]))
	}
	return strings.Join(pairs, ",")
}
