package mirror

import (
	"context"
	"hash/maphash"
	"maps"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// differ compares the tree with the index during one pass, and sends the changes.
type differ struct {
	*Sender
	pass     Pass
	wire     *wire
	hasher   *hasher
	began    Moment
	stats    Stats
	reported time.Time
}

// change records and sends a change.
func (d *differ) change(m *message) (*node, error) {
	n, err := d.index.apply(m)
	if err != nil {
		return nil, err
	}
	return n, d.wire.send(m)
}

func (d *differ) report() error {
	d.pass.report(d.stats)
	return d.wire.sendNow(&message{Op: opProgress, Stats: d.stats})
}

// advance sets the number of bytes that are done.
func (d *differ) advance(bytes int64) error {
	if d.stats.Bytes = bytes; due(&d.reported) {
		return d.report()
	}
	return nil
}

// visit brings the copy of a file up to date. Its node is nil if there is no copy.
func (d *differ) visit(ctx context.Context, f *File, n *node) error {
	size, err := f.dataSize(ctx)
	if err == nil && f.kind() == unix.S_IFDIR {
		if n, err = d.create(f, n, 0); err == nil {
			err = d.visitChildren(ctx, f, n)
		}
	}
	done := d.stats.Bytes + size
	switch {
	case err != nil:
	case f.Link != "":
		_, err = d.create(f, n, 0)
	case n == nil || n.stamp != d.stampOf(f):
		err = d.update(ctx, f, n, size)
	}
	if err != nil {
		return err
	}
	if d.pass.Last && f.Changed() {
		return at(f.Path, ErrChanged)
	}
	d.stats.Entries++
	return d.advance(done)
}

// stampOf never returns zero.
func (d *differ) stampOf(f *File) uint64 {
	return max(1, maphash.Comparable(d.seed, versionOf(&f.stat)))
}

// create makes a new copy of a file, unless the one that exists can be updated.
func (d *differ) create(f *File, n *node, size int64) (*node, error) {
	if n != nil && n.kind == f.kind() && (n.kind == unix.S_IFREG || n.kind == unix.S_IFDIR) {
		return n, nil
	}
	e := Entry{Mode: f.Mode, Device: f.Device, Target: f.Target, Link: f.Link}
	return d.change(&message{Op: opCreate, Path: f.Path, Entry: e, Bits: d.index.blockBits(size)})
}

// update sends the data that differs, and the attributes. A file that has changed lately gets no stamp, so the next pass reads it again.
func (d *differ) update(ctx context.Context, f *File, n *node, size int64) error {
	d.stats.Changed++
	if err := f.load(ctx, d.shift); err != nil {
		return err
	}
	m := &message{Op: opComplete, Path: f.Path, Entry: f.Entry, Inode: f.stat.Ino}
	m.Times = [4]int64{f.Mtime.Unix(), int64(f.Mtime.Nanosecond()), f.Atime.Unix(), int64(f.Atime.Nanosecond())}
	if d.began.quiet(f) && !d.pass.Last {
		if err := f.flush(ctx); err != nil {
			return err
		}
		m.Stamp = d.stampOf(f)
	}
	n, err := d.create(f, n, size)
	if err == nil && f.kind() == unix.S_IFREG {
		err = d.sendData(ctx, f, n, d.stats.Bytes+size)
	}
	if err == nil {
		_, err = d.change(m)
	}
	return err
}

func (d *differ) visitChildren(ctx context.Context, dir *File, n *node) error {
	names, err := dir.names(ctx)
	if err != nil {
		return err
	}
	if err := d.dropMissing(dir, n, names); err != nil {
		return err
	}
	for _, name := range names {
		found, err := dir.withChild(ctx, name, func(f *File) error { return d.visit(ctx, f, n.children[name]) })
		if err == nil && !found {
			err = d.remove(dir, n, name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// dropMissing renames or removes the copies whose names a directory no longer has.
func (d *differ) dropMissing(dir *File, n *node, names []string) error {
	var missing []string
	byInode := map[uint64]string{}
	for name, child := range n.children {
		if _, found := slices.BinarySearch(names, name); !found {
			missing, byInode[child.inode] = append(missing, name), name
		}
	}
	err := d.followRenames(dir, n, names, byInode)
	for i := 0; err == nil && i < len(missing); i++ {
		err = d.remove(dir, n, missing[i])
	}
	return err
}

// followRenames saves sending files again. PostgreSQL renames up to a gigabyte of old logs when it stops. A wrong guess does no harm,
// because the file is still compared.
func (d *differ) followRenames(dir *File, n *node, names []string, missing map[uint64]string) error {
	var st unix.Stat_t
	for _, name := range names {
		if len(missing) == 0 || n.children[name] != nil || unix.Fstatat(dir.handle, name, &st, unix.AT_SYMLINK_NOFOLLOW) != nil {
			continue
		}
		if old, ok := missing[st.Ino]; ok {
			delete(missing, st.Ino)
			if _, err := d.change(&message{Op: opRename, Path: join(dir.Path, old), Text: name}); err != nil {
				return err
			}
		}
	}
	return nil
}

// remove removes the copy of a name in a directory, if there is one.
func (d *differ) remove(dir *File, n *node, name string) (err error) {
	if n.children[name] != nil {
		d.stats.Changed++
		_, err = d.change(&message{Op: opRemove, Path: join(dir.Path, name)})
	}
	return err
}

// sendData sends the blocks that differ, and those that have become holes. The progress does not exceed done.
func (d *differ) sendData(ctx context.Context, f *File, n *node, done int64) error {
	holes := map[int64]bool{}
	if f.Sparse {
		for block := range n.blocks() {
			holes[block] = true
		}
	}
	err := d.hasher.read(ctx, f, n.bits, func(c *chunk) error {
		var differing []int64
		for i := range len(c.sums) / sumSize {
			block := c.offset>>n.bits + int64(i)
			delete(holes, block)
			if n.sum(block) != sum(c.sums[i*sumSize:]) {
				differing = append(differing, block)
			}
		}
		for _, run := range n.runs(differing) {
			if err := d.sendRun(f, n, c, run); err != nil {
				return err
			}
		}
		return d.advance(min(done, d.stats.Bytes+int64(len(c.data))))
	})
	for _, run := range n.runs(slices.Sorted(maps.Keys(holes))) {
		if err == nil {
			_, err = d.change(&message{Op: opHole, Path: f.Path, Offset: run.Offset, Length: run.Length})
		}
	}
	return err
}

func (d *differ) sendRun(f *File, n *node, c *chunk, run Extent) error {
	start := run.Offset - c.offset
	length := min(run.Length, int64(len(c.data))-start)
	sums := c.sums[start>>n.bits*sumSize:][:n.blocksIn(length)*sumSize]
	_, err := d.change(&message{Op: opData, Path: f.Path, Offset: run.Offset, Length: length, Sums: sums, Entry: Entry{Sparse: f.Sparse}})
	if err == nil {
		d.stats.Sent += length
		_, err = d.wire.out.Write(c.data[start:][:length])
	}
	return err
}
