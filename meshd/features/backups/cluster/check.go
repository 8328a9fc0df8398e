package cluster

import (
	"errors"
	"fmt"
	"time"

	"github.com/meshd/meshd/meshd/features/backups/filestore"
	"github.com/meshd/meshd/orchestrator/store"
)

// Schedule describes periodic backups. Users set Every, Keep, Recipients and either Folder or S3.
type Schedule = store.BackupSchedule

// ObjectStore is a folder in a bucket of an S3-compatible object store.
type ObjectStore = store.ObjectStore

// Limits of schedules.
const (
	// MaxSchedules is the maximum number of schedules in a cluster.
	MaxSchedules = 16
	// minEvery is the shortest time between two backups of a schedule.
	minEvery = time.Minute
	// maxKeep limits the number of backups that a schedule keeps.
	maxKeep = 10000
	// maxRecipients limits the total size of the public keys, in bytes. An RSA key takes 800, a post-quantum age key 2,000.
	maxRecipients = 16 << 10
)

// Check returns an error if a user-supplied schedule is invalid.
func Check(b Schedule) error {
	if b.Every < minEvery {
		return fmt.Errorf("regular backups need an interval of %v or longer, e.g. 6h", minEvery)
	}
	if b.Keep < 0 || b.Keep > maxKeep {
		return fmt.Errorf("from 1 to %d backups can be kept, or 0 for all", maxKeep)
	}
	if _, err := ParseRecipients(b.Recipients); err != nil || len(b.Recipients) > maxRecipients {
		return errors.Join(errors.New("regular backups are encrypted for public keys"), err)
	}
	return filestore.Check(b.Folder, b.S3)
}
