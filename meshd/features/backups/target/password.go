package target

import (
	"context"
	"maps"
	"time"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// markPassword sets label.BackupPassword in a copy of the cluster.
func markPassword(c *store.Cluster, state string) {
	labels := map[string]string{}
	maps.Copy(labels, c.Spec.Labels)
	labels[label.BackupPassword], c.Spec.Labels = state, labels
}

// NoteSaved records that a user has got a password. After a failure, the problem about it stays.
func (s *Server) NoteSaved(ctx context.Context, password string) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second) // users need the password most when there is no quorum
	defer cancel()
	t, err := s.current()
	if err == nil && t.Password == password {
		err = s.transact(ctx, t, func(tx *store.Tx) error {
			if next := *tx.Cluster(); next.Spec.Labels[label.BackupPassword] != label.Saved {
				markPassword(&next, label.Saved)
				tx.Update(&next)
			}
			return nil
		})
	}
	if err != nil {
		s.cfg.Log.Warn("cannot record that the password of backups was saved", "error", err)
	}
}
