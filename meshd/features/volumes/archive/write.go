package archive

import (
	"archive/tar"
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"iter"
	"path"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/meshd/features/volumes/mirror"
)

const (
	// blockSize is the unit of a tar file, which ends with two blocks of zeros.
	blockSize  = 512
	bufferSize = 256 << 10
	// maxExtents keeps the map of a sparse file below the megabyte that archive/tar reads.
	maxExtents = 20_000
)

// writeTree writes the entries of dir, but not the end of the archive. It leaves out sockets, for which tar has no type.
func writeTree(ctx context.Context, to io.Writer, dir string, shift mirror.Shift) error {
	w := bufio.NewWriterSize(struct{ io.Writer }{to}, bufferSize) // a ReadFrom would bypass the buffer
	err := mirror.Walk(ctx, dir, shift, func(f *mirror.File) error {
		if f.Mode&unix.S_IFMT == unix.S_IFSOCK {
			return nil
		}
		return writeFile(w, f)
	})
	if err != nil {
		return err
	}
	return w.Flush()
}

// writeEnd marks an archive as complete.
func writeEnd(w io.Writer) error { return tar.NewWriter(w).Close() }

func writeFile(w io.Writer, f *mirror.File) (err error) {
	h := headerOf(f.Entry)
	extents := []mirror.Extent{{Length: h.Size}}
	if h.Size > 0 && f.Sparse {
		extents = fewExtents(f.Extents())
	}
	if len(extents) == 1 && extents[0].Length == h.Size {
		err = tar.NewWriter(w).WriteHeader(h)
	} else {
		err = writeSparseHeader(w, h, extents)
	}
	if err != nil {
		return err
	}
	for _, e := range extents {
		if _, err := io.CopyN(w, io.NewSectionReader(f, e.Offset, e.Length), e.Length); err != nil {
			return err
		}
	}
	_, err = w.Write(padding(h.Size))
	return err
}

func padding(size int64) []byte { return make([]byte, -size&(blockSize-1)) }

// writeSparseHeader writes a header and a map in GNU tar's sparse format 1.0, and sets h.Size to the size in the archive.
func writeSparseHeader(w io.Writer, h *tar.Header, extents []mirror.Extent) error {
	list, data := fmt.Appendf(nil, "%d\n", len(extents)+1), int64(0)
	for _, e := range extents {
		list, data = fmt.Appendf(list, "%d\n%d\n", e.Offset, e.Length), data+e.Length
	}
	list = fmt.Appendf(list, "%d\n0\n", h.Size)
	list = append(list, padding(int64(len(list)))...)

	// archive/tar reads these records, but drops them when it writes. So it gets them under a prefix that no name or value contains.
	alias := ("GNU" + rand.Text())[:len(sparseRecord)]
	for key, value := range map[string]string{"major": "1", "minor": "0", "name": h.Name, "realsize": strconv.FormatInt(h.Size, 10)} {
		h.PAXRecords[alias+key] = value
	}
	dir, name := path.Split(h.Name)
	h.Name, h.Size = dir+"GNUSparseFile.0/"+name, int64(len(list))+data
	var header bytes.Buffer
	if err := tar.NewWriter(&header).WriteHeader(h); err != nil {
		return err
	}
	_, err := w.Write(append(bytes.ReplaceAll(header.Bytes(), []byte(alias), []byte(sparseRecord)), list...))
	return err
}

// fewExtents returns at most maxExtents that cover all. It gives up the smallest holes.
func fewExtents(all iter.Seq[mirror.Extent]) (out []mirror.Extent) {
	smallest := int64(1)
	add := func(e mirror.Extent) {
		if last := len(out) - 1; last >= 0 && e.Offset-out[last].Offset-out[last].Length < smallest {
			out[last].Length = e.Offset + e.Length - out[last].Offset
		} else {
			out = append(out, e)
		}
	}
	for e := range all {
		add(e)
		for len(out) > maxExtents {
			before := out
			out, smallest = out[:0], 2*smallest
			for _, e := range before {
				add(e)
			}
		}
	}
	return out
}
