package admission

import (
	"fmt"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/store"
)

// SetLock creates an unlock key for a cluster with autolock, if it has none or if rotate is set.
// It removes the key of a cluster without autolock.
func SetLock(c *store.Cluster, rotate bool) {
	switch {
	case !c.Spec.EncryptionConfig.AutoLockManagers:
		c.UnlockKey = ""
	case c.UnlockKey == "" || rotate:
		c.UnlockKey = certs.NewUnlockKey().String()
	}
}

// RotateTokens returns a copy of the cluster with new join tokens. The old tokens are invalid as
// soon as the change is committed.
func RotateTokens(c *store.Cluster, worker, manager bool) (*store.Cluster, error) {
	next := *c
	var err error
	if worker {
		next.JoinTokens.Worker, err = certs.NewToken(c.RootCert)
	}
	if manager && err == nil {
		next.JoinTokens.Manager, err = certs.NewToken(c.RootCert)
	}
	return &next, err
}

// RotateToken creates a new join token for a role.
func RotateToken(tx *store.Tx, role swarm.NodeRole) error {
	c := tx.Cluster()
	if c == nil {
		return fmt.Errorf("rotate join token: %w", errdefs.ErrNotFound)
	}
	next, err := RotateTokens(c, role == swarm.NodeRoleWorker, role == swarm.NodeRoleManager)
	if err == nil {
		tx.Update(next)
	}
	return err
}
