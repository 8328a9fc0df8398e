package cluster

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"reflect"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/admission"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/lint"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

func (h *Handlers) swarmUpdate(w http.ResponseWriter, r *http.Request, c member.Control) error {
	base, err := wire.BaseVersion(r)
	if err != nil {
		return err
	}
	var want swarm.Spec
	if err := wire.DecodeBody(w, r, &want); err != nil {
		return err
	}
	if err := spec.ValidateSwarm(want); err != nil {
		return err
	}
	rotate := map[string]bool{}
	for _, key := range []string{"rotateManagerUnlockKey", "rotateWorkerToken", "rotateManagerToken"} {
		if rotate[key], err = wire.ParseBool(r, key); err != nil {
			return err
		}
	}
	err = store.Transact(r.Context(), c.Store(), c, func(tx *store.Tx) error {
		old := tx.Cluster()
		if old == nil || !tx.Current(old, base) {
			return store.ErrSequence
		}
		return storeSettings(tx, want, rotate)
	})
	if err != nil {
		return err
	}
	return wire.ReplyOK(w)
}

// storeSettings checks and stores the spec of the swarm. rotate has the parameters of an update.
func storeSettings(tx *store.Tx, want swarm.Spec, rotate map[string]bool) error {
	old := tx.Cluster()
	want.Labels = label.OnCluster.Stored(want.Labels)
	if !reflect.DeepEqual(old.Spec.TaskDefaults, want.TaskDefaults) { // earlier versions accepted invalid defaults
		if err := spec.ValidateTaskDefaults(want.TaskDefaults); err != nil {
			return err
		}
	}
	if err := spec.CheckSwarmLimits(tx.View, want); err != nil {
		return err
	}
	if err := spec.CheckBinding(tx.View, want.Labels); err != nil {
		return err
	}
	if err := spec.RequireKnown(tx.View, label.OnCluster, old.Spec.Labels, want.Labels); err != nil {
		return err
	}
	if err := lint.CheckRestrictions(label.OnCluster, want.Labels, old.Spec.Labels); err != nil {
		return err
	}
	if err := volumes.CheckSwarmLabel(want.Labels); err != nil {
		return err
	}
	labels, err := netpolicy.AdmitSwarm(tx.View, want.Labels)
	if err := cmp.Or(err, spec.CheckLabels("Labels", labels)); err != nil {
		return err
	}
	next, spec := *old, want
	spec.Labels = labels
	spec.CAConfig.ExternalCAs = admission.FillRootCerts(old.Spec.CAConfig.ExternalCAs, spec.CAConfig.ExternalCAs, old.RootCert)
	next.Spec = mergeSwarmSpec(old.Spec, spec)
	next.HeartbeatSet = old.HeartbeatSet || spec.Dispatcher.HeartbeatPeriod != 0
	next.Spec.CAConfig.ForceRotate = old.Spec.CAConfig.ForceRotate
	if err := admission.RotateRoot(&next, spec.CAConfig); err != nil {
		return err
	}
	admission.SetLock(&next, rotate["rotateManagerUnlockKey"])
	if rotate["rotateWorkerToken"] {
		next.JoinTokens.Worker = rotateToken(old.JoinTokens.Worker)
	}
	if rotate["rotateManagerToken"] {
		next.JoinTokens.Manager = rotateToken(old.JoinTokens.Manager)
	}
	tx.Update(&next)
	return nil
}

// addSettings stores the settings that a recovery gives, and keeps all others. Unlike Docker, it never turns autolock off.
func addSettings(ctx context.Context, st *store.Store, p store.Proposer, req swarm.InitRequest) error {
	given := req.Spec
	given.Name, given.EncryptionConfig.AutoLockManagers = "", given.EncryptionConfig.AutoLockManagers || req.AutoLockManagers
	if reflect.DeepEqual(given, swarm.Spec{}) {
		return nil
	}
	return store.Transact(ctx, st, p, func(tx *store.Tx) error {
		if tx.Cluster() == nil { // a manager that has restarted without a quorum has not applied its log
			return nil
		}
		old, want := tx.Cluster().Spec, given
		want.Labels = wire.OrEmpty(maps.Clone(old.Labels))
		maps.Copy(want.Labels, given.Labels)
		want.EncryptionConfig = cmp.Or(want.EncryptionConfig, old.EncryptionConfig)
		want.TaskDefaults = cmp.Or(want.TaskDefaults, old.TaskDefaults)
		want.Raft.SnapshotInterval = cmp.Or(want.Raft.SnapshotInterval, old.Raft.SnapshotInterval)
		want.Raft.KeepOldSnapshots = cmp.Or(want.Raft.KeepOldSnapshots, old.Raft.KeepOldSnapshots)
		want.Raft.LogEntriesForSlowFollowers = cmp.Or(want.Raft.LogEntriesForSlowFollowers, old.Raft.LogEntriesForSlowFollowers)
		want.CAConfig.ForceRotate = cmp.Or(want.CAConfig.ForceRotate, old.CAConfig.ForceRotate)
		if len(want.CAConfig.ExternalCAs) == 0 {
			want.CAConfig.ExternalCAs = old.CAConfig.ExternalCAs
		}
		return storeSettings(tx, want, nil)
	})
}

// rotateToken returns a join token (SWMTKN-1-<CA digest>-<secret>) with a new secret. The secret has the format
// of an object's ID, with 128 random bits.
func rotateToken(token string) string {
	return token[:strings.LastIndex(token, "-")+1] + store.NewID()
}

// mergeSwarmSpec returns spec with the values of old in fields that clients cannot change, and in those where
// zero means "unchanged".
func mergeSwarmSpec(old, spec swarm.Spec) swarm.Spec {
	spec.Name = old.Name
	kept := []string{label.LogLimit, label.BackupPassword, label.Metadata, label.OldPorts} // some clients drop the labels
	for _, l := range kept {
		if value := cmp.Or(spec.Labels[l], old.Labels[l]); value != "" {
			spec.Labels[l] = value
		}
	}
	spec.Raft.ElectionTick = cmp.Or(spec.Raft.ElectionTick, old.Raft.ElectionTick)
	spec.Raft.HeartbeatTick = cmp.Or(spec.Raft.HeartbeatTick, old.Raft.HeartbeatTick)
	spec.CAConfig.NodeCertExpiry = cmp.Or(spec.CAConfig.NodeCertExpiry, old.CAConfig.NodeCertExpiry)
	spec.Dispatcher.HeartbeatPeriod = cmp.Or(spec.Dispatcher.HeartbeatPeriod, old.Dispatcher.HeartbeatPeriod)
	if spec.Orchestration.TaskHistoryRetentionLimit == nil {
		spec.Orchestration.TaskHistoryRetentionLimit = old.Orchestration.TaskHistoryRetentionLimit
	}
	return spec
}
