package kept

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/meshd/meshd/orchestrator/logs"
)

// A file is a series of blocks. Each has two frames of Zstandard (RFC 8878), so that "zstd -dc" prints the plain text:
//
//   - A skippable frame has the size of the second frame, and a varint for each line. That is the number of nanoseconds since the previous
//     line, followed by the two bits of the flags. The time of the first line comes after the size.
//   - The second frame has the lines, each with a newline.
const (
	skippable  = 0x184d2a50
	headerSize = 4 + 4 + 4 + 8 // magic number, sizes of both frames, time

	flagStderr, flagPartial = 1, 2

	// blockSize is the usual size of a block's text, and maxBlock the most that a reader accepts.
	blockSize, maxBlock = 128 << 10, 4 << 20
	// fileSize is the usual size of a file. A long log has many, so that its beginning can be removed and its end found.
	fileSize = 1 << 20
)

var errDamaged = errors.New("the file is damaged")

// file is a part of a task's log. Its name has all other fields.
type file struct {
	path string
	logs.Origin
	// number counts the files of a task from zero, and lines their lines up to the end of this one.
	number, lines int
	final         bool
	// first and last are the times of its lines, and ended is that of the task, in nanoseconds since 1970.
	first, last, ended int64
}

func (f file) name() string {
	return fmt.Sprintf("%s.%06d.%d.%t.%d.%t.%d.%d.%d.zst", f.Task, f.number, f.lines, f.final, f.Slot, f.Hook, f.first, f.last, f.ended)
}

// listFiles returns the files in a directory whose names have a prefix, by task and number.
func listFiles(dir, prefix string) (files []file, err error) {
	entries, err := readDir(dir)
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), prefix) || !strings.HasSuffix(e.Name(), ".zst") {
			continue
		}
		f := file{path: filepath.Join(dir, e.Name())}
		if _, err := fmt.Sscanf(strings.ReplaceAll(e.Name(), ".", " "), "%s %d %d %t %d %t %d %d %d",
			&f.Task, &f.number, &f.lines, &f.final, &f.Slot, &f.Hook, &f.first, &f.last, &f.ended); err == nil {
			files = append(files, f)
		}
	}
	return files, err
}

// readDir is like os.ReadDir, but a missing directory is empty.
func readDir(dir string) ([]os.DirEntry, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	return entries, err
}

// writer turns the lines of a task into files.
type writer struct {
	file
	encoders *sync.Pool
	save     func(file, []byte) error

	data, text, stamps []byte
	base, previous     int64
}

func (w *writer) add(l logs.Line) error {
	for text := range bytes.Lines(l.Data) {
		if len(w.text) >= blockSize {
			if err := w.flush(false); err != nil {
				return err
			}
		}
		at := l.Time.UnixNano()
		if len(w.text) == 0 {
			if w.base, w.previous = at, at; len(w.data) == 0 {
				w.first, w.last = at, at
			}
		}
		stamp := (at - w.previous) << 2
		if l.Stderr {
			stamp |= flagStderr
		}
		if w.text = append(w.text, text...); text[len(text)-1] != '\n' {
			w.text, stamp = append(w.text, '\n'), stamp|flagPartial
		}
		w.stamps = binary.AppendVarint(w.stamps, stamp)
		w.previous, w.first, w.last, w.lines = at, min(w.first, at), max(w.last, at), w.lines+1
	}
	return nil
}

// flush ends a block. It saves the file if that is full, or the block is the last.
func (w *writer) flush(last bool) (err error) {
	if len(w.text) == 0 {
		return nil
	}
	enc, ok := w.encoders.Get().(*zstd.Encoder)
	if !ok {
		if enc, err = zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(2*blockSize), zstd.WithLowerEncoderMem(true)); err != nil {
			return err
		}
	}
	frame := enc.EncodeAll(w.text, nil)
	w.encoders.Put(enc)
	for _, n := range []int{skippable, headerSize - 8 + len(w.stamps), len(frame)} {
		w.data = binary.LittleEndian.AppendUint32(w.data, uint32(n))
	}
	w.data = append(append(binary.LittleEndian.AppendUint64(w.data, uint64(w.base)), w.stamps...), frame...)
	if w.text, w.stamps = w.text[:0], w.stamps[:0]; last || len(w.data) >= fileSize {
		err = w.save(w.file, w.data)
		w.data, w.number = w.data[:0], w.number+1
	}
	return err
}

// reader reads blocks. The files of one search take turns, and share its buffers.
type reader struct {
	decoder    *zstd.Decoder
	data, text []byte
}

func newReader() (*reader, error) {
	d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxBlock), zstd.WithDecoderLowmem(false))
	return &reader{decoder: d, text: make([]byte, 0, 3*blockSize)}, err // the decoder and Find use the room after the text
}

// block returns the selected lines of the next block, or io.EOF.
func (r *reader) block(from io.Reader, o logs.Options) (lines []logs.Line, err error) {
	var h [headerSize]byte
	if _, err := io.ReadFull(from, h[:]); err != nil {
		return nil, err
	}
	le := binary.LittleEndian
	split, size, at := le.Uint32(h[4:])-(headerSize-8), le.Uint32(h[8:]), int64(le.Uint64(h[12:]))
	if le.Uint32(h[:]) != skippable || split > maxBlock || size > maxBlock {
		return nil, errDamaged
	}
	r.data = slices.Grow(r.data[:0], int(split+size))[:split+size]
	if _, err = io.ReadFull(from, r.data); err == nil {
		r.text, err = r.decoder.DecodeAll(r.data[split:], r.text[:0])
	}
	if err != nil || !bytes.HasSuffix(r.text, []byte("\n")) {
		return nil, errDamaged
	}
	stamps, done := r.data[:split], 0
	for _, start := range o.Grep.Find(r.text, r.text[len(r.text):]) {
		end := start + bytes.IndexByte(r.text[start:], '\n') + 1
		var stamp int64
		for range bytes.Count(r.text[done:end], []byte("\n")) {
			var n int
			if stamp, n = binary.Varint(stamps); n <= 0 {
				return nil, errDamaged
			}
			stamps, at = stamps[n:], at+stamp>>2
		}
		if done = end; stamp&flagPartial != 0 {
			end--
		}
		if t := time.Unix(0, at).UTC(); o.Overlaps(t, t) {
			lines = append(lines, logs.Line{Time: t, Stderr: stamp&flagStderr != 0, Data: bytes.Clone(r.text[start:end])})
		}
	}
	return lines, nil
}
