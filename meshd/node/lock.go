package node

import (
	"context"
	"log/slog"
	"time"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/manager"
	"github.com/meshd/meshd/orchestrator/store"
)

// With autolock on, the swarm's unlock key encrypts a manager's data keys. The unlock key is only in the replicated state. After a
// start, a manager can read neither its log nor its private key until a user enters the unlock key.

// newVault creates the data key of a new manager and encrypts the private key with it.
func newVault(raftDir string, k *certs.Keeper) (*certs.Vault, error) {
	v, err := certs.OpenVault(raftDir, nil, true)
	if err != nil {
		return nil, err
	}
	return v, k.Keep(v)
}

// lockRetry is the pause before this manager tries again to encrypt its state.
const lockRetry = 10 * time.Second

// Autolock keeps a manager's data encrypted as the replicated state requires.
type Autolock struct {
	Manager *manager.Manager
	Vault   *certs.Vault
	Keeper  *certs.Keeper
	Log     *slog.Logger
}

func (n *Node) keepLock(ctx context.Context) error {
	return Autolock{n.Manager, n.Vault, n.Keeper, n.log}.Run(ctx)
}

// Run follows the unlock key until ctx ends. It first waits until the store has caught up, since the manager's own disk may contain an
// older unlock key, or none.
func (a Autolock) Run(ctx context.Context) error {
	for a.Manager.Barrier(ctx) != nil {
		if !tick.Sleep(ctx, time.Second) {
			return nil
		}
	}
	for ctx.Err() == nil {
		a.followLock(ctx)
	}
	return nil
}

// followLock returns when ctx ends, or when it has missed changes of the store.
func (a Autolock) followLock(ctx context.Context) {
	var now *store.Cluster
	w := a.Manager.Store().Watch(func(v *store.View) { now = v.Cluster() })
	defer w.Close()
	due := time.NewTimer(0)
	defer due.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-due.C:
			if err := a.lock(ctx, now); err != nil && ctx.Err() == nil {
				a.Log.Error("cannot encrypt manager state with a new key yet, trying again", "error", err)
				due.Reset(lockRetry)
			}
		case c, ok := <-w.C:
			if !ok {
				return
			}
			for _, e := range c.Events {
				if cluster, is := e.New.(*store.Cluster); is {
					now = cluster
					due.Reset(0)
				}
			}
		}
	}
}

// lock encrypts this manager's data keys with the cluster's unlock key. If that key has changed, or if an earlier attempt was
// interrupted, it also encrypts all data with a new data key.
func (a Autolock) lock(ctx context.Context, c *store.Cluster) error {
	if c == nil {
		return nil
	}
	key, err := certs.ParseUnlockKey(c.UnlockKey)
	if err != nil {
		return err
	}
	if err := a.Vault.Lock(key); err != nil {
		return err
	}
	began := time.Now()
	replaced := false
	err = a.Vault.DropOldKeys(func() error {
		a.Log.Info("encrypting manager state with a new key")
		if err := a.Manager.Reencrypt(ctx); err != nil {
			return err
		}
		replaced = true
		return a.Keeper.Keep(a.Vault)
	})
	if err == nil && replaced {
		a.Log.Info("manager state encrypted with a new key, old key removed", "duration", time.Since(began))
	}
	return err
}
