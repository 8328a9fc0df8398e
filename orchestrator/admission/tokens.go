package admission

import (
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
