package mirror

import (
	"errors"
	"iter"
	"maps"
	"math"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// blocksPerSize is the number of blocks after which further files get larger ones.
const blocksPerSize = 1 << 19

// index describes the copy. Sender and receiver apply the same messages to theirs.
type index struct {
	root node
	// token names the last pass. It is empty unless that was complete.
	token  string
	memory budget
	// bytes is the size of the blocks in the maps of all nodes.
	bytes int64
}

// node is a name in the copy. Further names of a file have kind zero and no content, and are linked again in each pass.
type node struct {
	kind uint32
	bits uint8
	// stamp stands for the version of the source that the copy has, or is zero if the two must be compared.
	stamp uint64
	// inode is that of the source. It is a hint for finding renamed files.
	inode    uint64
	children map[string]*node
	// first is the sum of block 0, so that small files need no map.
	first sum
	rest  map[int64]sum
}

func newIndex() *index { return &index{root: node{kind: unix.S_IFDIR}, memory: newBudget()} }

// blockBits chooses the block size for a new file. It grows with the volume, so that a terabyte needs about 100 MB of sums.
func (x *index) blockBits(size int64) uint8 {
	bits := uint8(minBlockBits)
	for bits < maxBlockBits && (x.bytes+size)>>bits > blocksPerSize {
		bits++
	}
	return bits
}

var errMessage = errors.New("the other node sent an invalid message")

// apply checks and records a change, and returns its node. After an error, the index must not be used.
func (x *index) apply(m *message) (*node, error) {
	names, err := split(m.Path)
	if err != nil {
		return nil, err
	}
	var parent *node
	n, name := &x.root, ""
	for _, name = range names {
		if n == nil || n.kind != unix.S_IFDIR {
			return nil, errMessage
		}
		parent, n = n, n.children[name]
	}
	if !m.fits(parent, n) {
		return nil, errMessage
	}
	switch m.Op {
	case opCreate:
		x.detach(parent, name)
		x.forget(n)
		n = &node{kind: m.Entry.kind(), bits: m.Bits}
		x.attach(parent, name, n)
	case opRemove:
		x.detach(parent, name)
		x.forget(n)
	case opRename:
		x.detach(parent, name)
		x.attach(parent, m.Text, n)
	case opData, opHole:
		x.setSums(n, m)
	default:
		n.stamp, n.inode = m.Stamp, m.Inode
		x.truncate(n, m.Entry.Size)
	}
	return n, x.memory.take(0)
}

// fits reports whether a change is possible for a node, which is nil if it is missing. The root has no parent.
func (m *message) fits(parent, n *node) bool {
	if m.Op == opCreate {
		return parent != nil && m.Bits >= minBlockBits && m.Bits <= maxBlockBits && (n == nil || n.kind != unix.S_IFDIR || m.Entry.kind() != n.kind)
	}
	if n == nil {
		return false
	}
	switch m.Op {
	case opRemove:
		return parent != nil
	case opRename:
		return parent != nil && validName(m.Text) && parent.children[m.Text] == nil
	case opData, opHole:
		return n.kind == unix.S_IFREG && m.Length > 0 && m.Length <= chunkSize && m.Offset >= 0 && m.Offset%(1<<n.bits) == 0 &&
			m.Length-1 <= math.MaxInt64-m.Offset && (m.Op == opHole || int64(len(m.Sums)) == n.blocksIn(m.Length)*sumSize)
	case opComplete:
		return n.kind == m.Entry.kind() && m.Entry.Size >= 0
	default:
		return false
	}
}

func (x *index) attach(parent *node, name string, n *node) {
	if parent.children == nil {
		parent.children = map[string]*node{}
		x.memory -= mapCost
	}
	parent.children[strings.Clone(name)], parent.stamp = n, 0
	x.memory -= budget(nodeCost + len(name))
}

func (x *index) detach(parent *node, name string) {
	if parent.children[name] != nil {
		delete(parent.children, name)
		x.memory += budget(nodeCost + len(name))
	}
	parent.stamp = 0
}

// forget returns the memory for the content of a node, which may be nil.
func (x *index) forget(n *node) {
	if n == nil {
		return
	}
	if n.children != nil || n.rest != nil {
		x.memory += mapCost
	}
	x.truncate(n, 0)
	for name, child := range n.children {
		x.detach(n, name)
		x.forget(child)
	}
}

func (x *index) setSums(n *node, m *message) {
	n.stamp = 0
	for i := range n.blocksIn(m.Length) {
		var s sum
		if m.Op == opData {
			s = sum(m.Sums[i*sumSize:])
		}
		x.setSum(n, m.Offset>>n.bits+i, s)
	}
}

func (x *index) setSum(n *node, block int64, s sum) {
	before := len(n.rest)
	switch {
	case block == 0:
		n.first = s
	case s == sum{}:
		delete(n.rest, block)
	case n.rest == nil:
		n.rest = map[int64]sum{block: s}
		x.memory -= mapCost
	default:
		n.rest[block] = s
	}
	added := int64(len(n.rest) - before)
	x.memory -= budget(added * sumCost)
	x.bytes += added << n.bits
}

func (x *index) truncate(n *node, size int64) {
	for block := range n.blocks() {
		if block >= n.blocksIn(size) {
			x.setSum(n, block, sum{})
		}
	}
}

func (n *node) blocksIn(size int64) int64 { return (size-1)>>n.bits + 1 }

func (n *node) sum(block int64) sum {
	if block == 0 {
		return n.first
	}
	return n.rest[block]
}

// blocks returns the numbers of the blocks that have data, in any order.
func (n *node) blocks() iter.Seq[int64] {
	return func(yield func(int64) bool) {
		if n.first == (sum{}) || yield(0) {
			maps.Keys(n.rest)(yield)
		}
	}
}

// runs joins sorted blocks to ranges of at most chunkSize bytes.
func (n *node) runs(blocks []int64) (runs []Extent) {
	for _, block := range blocks {
		if last := len(runs) - 1; last < 0 || runs[last].end() != block<<n.bits || runs[last].Length == chunkSize {
			runs = append(runs, Extent{Offset: block << n.bits})
		}
		runs[len(runs)-1].Length += 1 << n.bits
	}
	return runs
}

// dump sends the messages that give an empty node of another index the same content.
func (n *node) dump(w *wire, path string) error {
	for name, child := range n.children {
		path := join(path, name)
		if err := w.send(&message{Op: opCreate, Path: path, Bits: child.bits, Entry: Entry{Mode: child.kind}}); err != nil {
			return err
		}
		if err := child.dump(w, path); err != nil {
			return err
		}
	}
	for _, run := range n.runs(slices.Sorted(n.blocks())) {
		m := message{Op: opData, Path: path, Offset: run.Offset, Length: run.Length}
		for i := range n.blocksIn(run.Length) {
			s := n.sum(run.Offset>>n.bits + i)
			m.Sums = append(m.Sums, s[:]...)
		}
		if err := w.send(&m); err != nil {
			return err
		}
	}
	return w.send(&message{Op: opComplete, Path: path, Stamp: n.stamp, Inode: n.inode, Entry: Entry{Mode: n.kind, Size: math.MaxInt64}})
}
