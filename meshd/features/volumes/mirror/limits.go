package mirror

import (
	"errors"
	"fmt"

	"github.com/docker/go-units"
	"golang.org/x/sys/unix"
)

// ErrNoSpace means that the disk is full, or has only its reserve left.
var ErrNoSpace = errors.New("not enough space")

const (
	// checkEvery is the number of bytes between two looks at the free space.
	checkEvery = 1 << 20
	// reservedInodes are left free together with Pass.Reserve.
	reservedInodes = 1024
)

// quota keeps reserve bytes of a disk free, unless that is zero.
type quota struct {
	root                     int
	reserve, used, nextCheck int64
}

// take is called before n bytes are written. It counts at least a page, because a single byte takes one too.
func (q *quota) take(n int64) error {
	if q.used += max(n, pageSize); q.reserve == 0 || q.used < q.nextCheck {
		return nil
	}
	var fs unix.Statfs_t
	switch err := unix.Fstatfs(q.root, &fs); {
	case err != nil:
		return err
	case int64(fs.Bavail)*int64(fs.Bsize)-n < q.reserve:
		return fmt.Errorf("%w: %s of the disk must stay free", ErrNoSpace, units.BytesSize(float64(q.reserve)))
	case fs.Files > 0 && fs.Ffree < reservedInodes:
		return fmt.Errorf("%w: the disk is running out of inodes", ErrNoSpace)
	}
	q.nextCheck = q.used + checkEvery
	return nil
}

// The approximate bytes of memory for a file without its name, for a map, and for a checksum in a map.
const nodeCost, mapCost, sumCost = 112, 256, 40

// budget is the number of bytes that a list of files may still take. Without it, the kernel would kill services to make room.
type budget int64

func newBudget() budget {
	var info unix.Sysinfo_t
	_ = unix.Sysinfo(&info) // fails only for a bad pointer
	return budget(info.Totalram) * budget(info.Unit) / 8
}

func (b *budget) take(n int64) error {
	if *b -= budget(n); *b < 0 {
		return errors.New("the volume has too many files: their list needs more than an eighth of the node's memory")
	}
	return nil
}
