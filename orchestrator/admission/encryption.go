package admission

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// DefaultKeyLife is the default lifetime of the nodes' WireGuard keys.
const DefaultKeyLife = 24 * time.Hour

const (
	// keyRetryDelay is the delay before a due rotation is tried again while the previous one is
	// not finished.
	keyRetryDelay = time.Minute
	// keyTimeout is how long a due rotation waits for the previous one. Healthy nodes finish
	// within an hour. A compromised node must not prevent the others from getting new keys.
	keyTimeout = 2 * time.Hour
)

// Encryption is a control loop of the leader. It makes the nodes rotate their WireGuard keys when
// these have reached their lifetime.
type Encryption struct {
	store    *store.Store
	proposer store.Proposer
	log      *slog.Logger
}

// NewEncryption returns an Encryption.
func NewEncryption(s *store.Store, p store.Proposer, log *slog.Logger) *Encryption {
	return &Encryption{store: s, proposer: p, log: log}
}

// Run runs the loop until ctx ends.
func (e *Encryption) Run(ctx context.Context) error { return control.Run(ctx, e.store, e.log, e) }

// Reset implements control.Loop.
func (e *Encryption) Reset(*store.View) {}

// Observe implements control.Loop.
func (e *Encryption) Observe(store.Event) {}

// Round implements control.Loop.
func (e *Encryption) Round(ctx context.Context) (again time.Time, err error) {
	now := time.Now()
	err = store.Transact(ctx, e.store, e.proposer, func(tx *store.Tx) error {
		again = time.Time{} // changes of the cluster trigger the next round
		c := tx.Cluster()
		if c == nil {
			return nil
		}
		next, due := *c, c.KeyEpochSince.Add(cmp.Or(c.KeyLife, DefaultKeyLife))
		switch {
		case c.KeyEpochSince.IsZero(): // a new swarm
			next.KeyEpochSince = now.UTC()
		case now.Before(due):
			again = due
			return nil
		case RotateKeys(&next, tx.Nodes(), now) == nil:
		case now.Before(due.Add(keyTimeout)):
			again = now.Add(keyRetryDelay)
			return nil
		default:
			nextEpoch(&next, now)
		}
		tx.Update(&next)
		return nil
	})
	return again, err
}

// RotateKeys makes all nodes rotate their WireGuard keys. It returns an error while some nodes
// have not finished the previous rotation, because they would lose packets.
func RotateKeys(c *store.Cluster, nodes []*store.Node, now time.Time) error {
	var pending []string
	for _, n := range nodes {
		done := len(n.Keys) == 0 || len(n.Keys) == 1 && n.Keys[0].Epoch == c.KeyEpoch
		if !done && n.Status.State != swarm.NodeStateDown {
			pending = append(pending, cmp.Or(n.Hostname(), n.ID))
		}
	}
	if len(pending) > 0 {
		slices.Sort(pending)
		return rpc.Errorf(errdefs.ErrConflict, "the previous key rotation has not finished on %s: "+
			"meshctl net check shows the reason. After an hour, the rotation no longer waits for these nodes", strings.Join(pending, ", "))
	}
	nextEpoch(c, now)
	return nil
}

func nextEpoch(c *store.Cluster, now time.Time) {
	c.KeyEpoch++
	c.KeyEpochSince = now.UTC()
}
