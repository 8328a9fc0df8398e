package consensus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/containerd/errdefs"
	"github.com/hashicorp/raft"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// seedTerm is the term of a state that was not elected by anybody, as in raft.BootstrapCluster.
const seedTerm = 1

// Seed stores the state of Config.Store as the first snapshot of a new cluster with this node as the only manager. Its log continues
// after the store's index. Dir must not contain a log.
func Seed(cfg Config) error {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if _, err := os.Stat(filepath.Join(cfg.Dir, logFile)); !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("consensus: %s already contains the state of a swarm", cfg.Dir)
	}
	d, err := openDisk(cfg, newRaftLogger(cfg.Logger), nil)
	if err != nil {
		return err
	}
	err = seed(cfg, d)
	if err = errors.Join(err, d.Close()); err != nil {
		return fmt.Errorf("consensus: store the first snapshot: %w", err)
	}
	return nil
}

// Works reports whether the manager at addr belongs to the client's cluster and has a leader. The client may have the certificate of a
// manager that is unknown there.
func Works(ctx context.Context, client *rpc.Client, addr string) bool {
	err := client.Call(ctx, addr, pathBarrier, nil, &barrierReply{})
	return err == nil || errdefs.IsPermissionDenied(err) // refused only after the leader was asked
}

func seed(cfg Config, d *disk) error {
	state := newFSM(cfg.Store, nil, nil)
	cfg.Store.View(func(v *store.View) { state.applied = v.Index() })
	written, err := state.Snapshot()
	if err != nil {
		return err
	}
	_, transport := raft.NewInmemTransport(raft.ServerAddress(cfg.Addr))
	members := raft.Configuration{Servers: []raft.Server{{
		Suffrage: raft.Voter, ID: raft.ServerID(cfg.NodeID), Address: raft.ServerAddress(cfg.Addr),
	}}}
	sink, err := d.snapshots.Create(raft.SnapshotVersionMax, state.applied, seedTerm, members, state.applied, transport)
	if err != nil {
		return err
	}
	if err := written.Persist(sink); err != nil {
		return err
	}
	return d.stable.SetUint64([]byte(keyTerm), seedTerm)
}
