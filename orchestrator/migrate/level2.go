package migrate

import (
	"context"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// recordVolumes stores where the tasks of a cluster of level 1 have their data. After a reboot, the leader's loops replace these tasks,
// and the scheduler would otherwise place the new ones before it knows that.
func (m Migrator) recordVolumes(ctx context.Context) error {
	if m.level() > store.Oldest {
		return nil
	}
	loop := volumes.NewLoop(m.Store, m.Proposer, m.Log)
	m.Store.View(loop.Reset)
	_, err := loop.Round(ctx)
	return err
}

// Limits of one step: the number of files or blocks, and the size of the files in bytes. A larger file is converted alone.
const maxConverted, maxConvertedBytes = 250, store.MaxBatch / 4

// convertOldForms moves some files or blocks of level 1 to their own kinds. No old form is removed before the new object exists, so
// every state has all files and blocks.
func convertOldForms(tx *store.Tx) error {
	if len(tx.Cluster().BlockedNodes) > 0 {
		convertListedNodes(tx)
		return nil
	}
	count, size := 0, 0
	for s := range tx.OldForms() {
		f, _ := store.FileOf(s)
		count, size = count+1, size+f.Size()
		if count > maxConverted || count > 1 && size > maxConvertedBytes {
			break
		}
		if err := tx.Convert(s); err != nil {
			return err
		}
	}
	return nil
}

// convertListedNodes keeps the list until all of its nodes have blocks, because the rest of it may not fit into a batch.
func convertListedNodes(tx *store.Tx) {
	c := *tx.Cluster()
	for id, until := range c.BlockedNodes {
		if tx.Len() >= maxConverted {
			return
		}
		tx.ExtendBlock(id, until)
	}
	c.BlockedNodes = nil
	tx.Update(&c)
}
