package archive

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"compress/bzip2"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/klauspost/compress/zstd"

	"github.com/meshd/meshd/meshd/features/volumes/mirror"
)

const (
	// maxWindow limits the memory for zstd, as its own program does.
	maxWindow = 128 << 20
	// maxPadding limits the zeros after the end of an archive.
	maxPadding = 16 << 20
	// typeLabel is the type of the entry that "tar --label" adds.
	typeLabel = 'V'
	// magicOffset is where a header has the word "ustar".
	magicOffset = 257
)

var errTruncated = errors.New("the archive is incomplete")

// extract passes the entries of an archive to add, without the first strip folders of their paths. It returns nil only if the archive is
// complete, and all of it was used.
func extract(ctx context.Context, from io.Reader, strip int, add func(mirror.Entry, io.Reader) error) error {
	raw := bufio.NewReaderSize(from, bufferSize)
	plain, err := decompress(raw)
	if err != nil {
		return err
	}
	defer plain.Close()
	entries := tar.NewReader(withoutEOF(plain))
	content := readerFunc(func(p []byte) (int, error) { // holes need no input, which would fail when ctx ends
		if ctx.Err() != nil {
			return 0, context.Cause(ctx)
		}
		return entries.Read(p)
	})
	for last := ""; ; {
		h, err := entries.Next()
		switch {
		case errors.Is(err, io.EOF) && last == "":
			return errors.New("the archive has no files")
		case errors.Is(err, io.EOF):
			return readEnd(plain, raw)
		case err != nil && last == "":
			return fmt.Errorf("this is not a tar file, or it is damaged: %w", err)
		case err != nil:
			return fmt.Errorf("after %.200q: %w", last, err)
		case h.Typeflag == tar.TypeXGlobalHeader || h.Typeflag == typeLabel:
			continue
		}
		e, err := entryOf(h, strip)
		if err == nil && e.Path != "" && e.Link != e.Path { // GNU tar stores a file that is named twice as a link to itself
			last, err = e.Path, add(e, content)
		}
		if err != nil {
			return fmt.Errorf("cannot import %.200q: %w", h.Name, err)
		}
	}
}

type readerFunc func([]byte) (int, error)

// Read implements io.Reader.
func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// withoutEOF turns the end of r into an error. Otherwise archive/tar accepts a stream that is cut off between two files.
func withoutEOF(r io.Reader) io.Reader {
	return readerFunc(func(p []byte) (int, error) {
		n, err := r.Read(p)
		switch {
		case n > 0 && errors.Is(err, io.EOF):
			return n, nil
		case errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF):
			return n, errTruncated
		}
		return n, err
	})
}

// readEnd reads what follows the last entry, which also verifies the checksum of a compressed archive. bsdtar pads its output to a pipe
// with zeros, which zstd and bzip2 take for a further stream.
func readEnd(plain, raw io.Reader) error {
	err := readPadding(plain)
	if errors.Is(err, zstd.ErrMagicMismatch) || errors.Is(err, bzip2.StructuralError("bad magic value in continuation file")) {
		return readPadding(raw)
	}
	return err
}

// readPadding returns an error unless r has only zeros.
func readPadding(r io.Reader) error {
	rest, err := io.ReadAll(io.LimitReader(r, maxPadding))
	if len(rest) == maxPadding || len(bytes.Trim(rest, "\x00")) > 0 {
		return errors.New("data follows the end of the archive: it is damaged, or several archives were joined")
	}
	if err != nil {
		return fmt.Errorf("the archive is damaged or incomplete: %w", err)
	}
	return nil
}

// decompress recognises the compression by the first bytes.
func decompress(r *bufio.Reader) (io.ReadCloser, error) {
	head, err := r.Peek(blockSize)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	has := func(at int, magic string) bool { return len(head) > at && strings.HasPrefix(string(head[at:]), magic) }
	switch {
	case len(head) == 0:
		return nil, errors.New("the input is empty")
	case has(magicOffset, "ustar"): // it begins with a name, which may look like anything below
	case has(0, "\x1f\x8b"):
		return newGzip(r)
	case has(0, "BZh"):
		return io.NopCloser(bzip2.NewReader(r)), nil
	case has(0, "\x28\xb5\x2f\xfd"), has(1, "\x2a\x4d\x18"):
		d, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindow))
		if err != nil {
			return nil, err
		}
		return d.IOReadCloser(), nil
	case has(0, "\xfd7zXZ"):
		return nil, errors.New("xz is not supported: pipe the archive through xz -dc")
	case has(0, "PK\x03\x04"):
		return nil, errors.New("this is a zip file, not a tar file")
	}
	return io.NopCloser(r), nil
}

// newGzip reads all members of a gzip file. Unlike gzip.Reader alone, it accepts zeros after them.
func newGzip(r *bufio.Reader) (io.ReadCloser, error) {
	z, err := gzip.NewReader(r)
	if err != nil {
		return nil, fmt.Errorf("the archive is damaged or incomplete: %w", err)
	}
	return io.NopCloser(readerFunc(func(p []byte) (int, error) {
		z.Multistream(false)
		n, err := z.Read(p)
		switch {
		case !errors.Is(err, io.EOF):
			return n, err
		case n > 0:
			return n, nil
		}
		if next, err := r.Peek(1); err != nil {
			return 0, err
		} else if next[0] != 0 {
			return 0, z.Reset(r)
		}
		return 0, cmp.Or(readPadding(r), io.EOF)
	})), nil
}
