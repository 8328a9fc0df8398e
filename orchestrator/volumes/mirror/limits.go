package mirror

import (
	"errors"
	"fmt"

	"github.com/docker/go-units"
	"golang.org/x/sys/unix"
)

// ErrNoSpace means that the disk is full, or that the data exceeds the Limits.
var ErrNoSpace = errors.New("not enough space")

const (
	// checkEvery is the number of bytes between two looks at the free space.
	checkEvery = 1 << 20
	// reservedInodes are left free together with Limits.Reserve.
	reservedInodes = 1024
)

// Limits protect the disk from one pass or one Writer. Zero means no limit.
type Limits struct {
	// Bytes is the most that may be written, counted as by Size.Space, plus extended attributes.
	Bytes int64
	// Reserve is the number of bytes that must stay free.
	Reserve int64
}

// quota enforces Limits.
type quota struct {
	Limits
	root            int
	used, nextCheck int64
	// spare is set while the page that was counted for the last entry is unused.
	spare bool
}

func (q *quota) takeEntry() error {
	q.spare = true
	return q.take(pageSize)
}

// takeData counts whole pages, because a single byte takes one too.
func (q *quota) takeData(n int64) error {
	if rest := n % pageSize; rest > 0 {
		if !q.spare {
			n += pageSize - rest
		}
		q.spare = false
	}
	return q.take(n)
}

func (q *quota) take(n int64) error {
	if q.used += n; q.Bytes != 0 && q.used > q.Bytes {
		return fmt.Errorf("%w: the data exceeds %s", ErrNoSpace, units.BytesSize(float64(max(q.Bytes, 0))))
	}
	if q.Reserve == 0 || q.used < q.nextCheck {
		return nil
	}
	var fs unix.Statfs_t
	switch err := unix.Fstatfs(q.root, &fs); {
	case err != nil:
		return err
	case int64(fs.Bavail)*int64(fs.Bsize)-n < q.Reserve:
		return fmt.Errorf("%w: %s of the disk must stay free", ErrNoSpace, units.BytesSize(float64(q.Reserve)))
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
