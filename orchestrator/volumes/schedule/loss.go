package schedule

import (
	"fmt"
	"time"

	"github.com/docker/go-units"

	"github.com/meshd/meshd/orchestrator/store"
)

// tiny is the size in bytes below which a volume may halve in normal use.
const tiny = 1 << 20

// LossOf returns the loss that a backup shows or inherits from the previous one of its lineage, or zero if there is none. renewed says that
// all files are new. That reveals a database which was initialised again, although it may be as large as before.
func LossOf(previous, b store.VolumeBackup, renewed bool) store.Loss {
	limit := previous.Size / 2
	if renewed {
		limit = previous.Size + previous.Size/10
	} else if previous.Size < tiny {
		limit = (previous.Size + 4) / 5
	}
	if b.Size >= limit || Shrunk(previous) {
		return previous.Loss
	}
	return store.Loss{Before: previous.ID, After: b.ID, From: previous.Size, To: b.Size, Time: previous.Time}
}

// Shrunk reports whether a backup follows a loss, and the volume has not clearly grown back.
func Shrunk(b store.VolumeBackup) bool { return 2*b.Size < b.Loss.From || b.Size < 2*b.Loss.To }

// DescribeLoss says what has happened to a volume.
func DescribeLoss(volume string, l store.Loss) string {
	size := func(n int64) string { return units.HumanSizeWithPrecision(float64(n), 3) }
	how := "has shrunk"
	if l.To >= l.From/2 {
		how = "had all its files replaced, and went"
	}
	return fmt.Sprintf("volume %s %s from %s to %s after backup %.8s of %s", volume, how, size(l.From), size(l.To), l.Before, l.Time.Format(time.RFC3339))
}
