package mirror

import (
	"context"
	"crypto/rand"
	"io"
	"time"

	"golang.org/x/sys/unix"
)

// Receiver keeps the copy of a tree, to which nobody else may write. Between passes it holds only memory. A new Receiver trusts nothing but
// the data that it reads from the disk.
type Receiver struct {
	dir   string
	shift Shift
	turn  turn
	key   [16]byte
	// index is nil if the content of the directory is unknown.
	index *index
	// left is the version of the root after the last pass. Another one means that the directory was emptied or replaced.
	left version
}

// NewReceiver returns a Receiver for a directory that exists. A pass removes from it what the source does not have.
func NewReceiver(dir string, shift Shift) *Receiver {
	r := &Receiver{dir: dir, shift: shift, turn: make(turn, 1)}
	rand.Read(r.key[:])
	return r
}

// Receive runs one pass and closes conn. It returns nil if the pass is complete and on the disk. Otherwise the next pass continues it.
func (r *Receiver) Receive(ctx context.Context, conn io.ReadWriteCloser, p Pass) (stats Stats, err error) {
	err = r.turn.run(ctx, conn, 0, func(w *wire) error {
		out, err := NewWriter(r.dir, r.shift)
		if err != nil {
			return err
		}
		defer out.Close()
		out.quota.reserve = p.Reserve
		if r.index == nil || r.left != rootVersion(out) {
			if err := r.scan(ctx, out, p); err != nil {
				return err
			}
		}
		defer func() { r.left = rootVersion(out) }()
		return r.receive(w, out, func(s Stats) { stats = s; p.report(s) })
	})
	return stats, err
}

func rootVersion(w *Writer) version {
	st, _ := w.stat(".") // after an error it is zero, and writing fails too
	return versionOf(&st)
}

// scan builds the index from the disk. It bypasses the kernel's cache, which keeps data that could not be written.
func (r *Receiver) scan(ctx context.Context, out *Writer, p Pass) error {
	r.index = nil
	h, err := newHasher(r.key[:])
	if err != nil {
		return err
	}
	x, reported := newIndex(), time.Now()
	record := func(m *message) error {
		if due(&reported) {
			p.report(Stats{})
		}
		_, err := x.apply(m)
		return err
	}
	err = walk(ctx, pathOf(out.dirs.root), func(f *File) error {
		size, err := f.dataSize(ctx)
		if err != nil || f.Path == "." {
			return err
		}
		bits := x.blockBits(size)
		if err := record(&message{Op: opCreate, Path: f.Path, Entry: f.Entry, Bits: bits}); err != nil || f.kind() != unix.S_IFREG {
			return err
		}
		if err := f.flush(ctx); err != nil {
			return err
		}
		_ = unix.Fadvise(f.fd, 0, 0, unix.FADV_DONTNEED) // fails only for pipes
		return h.read(ctx, f, bits, func(c *chunk) error {
			return record(&message{Op: opData, Path: f.Path, Offset: c.offset, Length: int64(len(c.data)), Sums: c.sums})
		})
	})
	if err == nil {
		r.index = x
	}
	return err
}

func (r *Receiver) receive(w *wire, out *Writer, progress func(Stats)) error {
	token := r.index.token
	r.index.token = ""
	out.dirty.all = token == "" && len(r.index.root.children) > 0 // an interrupted pass has synced nothing
	err := w.sendNow(&message{Op: opHello, Sums: r.key[:], Text: token})
	for m := new(message); err == nil; {
		if err := w.receive(m); err != nil {
			return err
		}
		switch m.Op {
		case opNeedIndex:
			if err = r.index.root.dump(w, "."); err == nil {
				err = w.sendNow(&message{Op: opEnd})
			}
		case opProgress:
			if min(m.Stats.Entries, m.Stats.Bytes, m.Stats.Sent, m.Stats.Changed) < 0 {
				return errMessage
			}
			progress(m.Stats)
		case opEnd:
			return r.finish(w, out, m.Text)
		default:
			err = r.change(w, out, m)
		}
	}
	return err
}

func (r *Receiver) finish(w *wire, out *Writer, token string) error {
	if err := out.Finish(); err != nil {
		r.index = nil
		return err
	}
	r.index.token = token
	_ = w.sendNow(&message{Op: opEnd}) // the copy is complete, whether or not the sender learns of it
	return nil
}

// change applies a message to the index, which checks it, and then to the disk.
func (r *Receiver) change(w *wire, out *Writer, m *message) (err error) {
	var data []byte
	if m.Op == opData {
		if data, err = w.read(m.Length, chunkSize); err != nil {
			return err
		}
	}
	if _, err = r.index.apply(m); err == nil {
		err = out.apply(m, data)
	}
	if err != nil {
		r.index = nil
	}
	return at(m.Path, err)
}

func (w *Writer) apply(m *message, data []byte) error {
	switch m.Op {
	case opCreate:
		return w.create(&m.Entry)
	case opRemove:
		return w.remove(m.Path)
	case opRename:
		return w.rename(m.Path, m.Text)
	case opData:
		return w.write(m.Path, data, m.Offset, m.Entry.Sparse)
	case opHole:
		return w.punch(m.Path, Extent{m.Offset, m.Length})
	default:
		m.Entry.Mtime, m.Entry.Atime = time.Unix(m.Times[0], m.Times[1]), time.Unix(m.Times[2], m.Times[3])
		return w.complete(&m.Entry)
	}
}
