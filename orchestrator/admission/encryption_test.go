package admission

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

func nodeWithKeys(name string, state swarm.NodeState, epochs ...uint64) *store.Node {
	n := &store.Node{}
	n.Description.Hostname, n.Status.State = name, state
	for _, e := range epochs {
		n.Keys = append(n.Keys, store.EncryptionKey{Epoch: e})
	}
	return n
}

func TestKeyRotationWaitsForPreviousOne(t *testing.T) {
	ready, down := swarm.NodeStateReady, swarm.NodeStateDown
	for what, c := range map[string]struct {
		nodes []*store.Node
		late  string
	}{
		"all have the newest only": {[]*store.Node{nodeWithKeys("a", ready, 4), nodeWithKeys("b", ready, 4)}, ""},
		"one has both":             {[]*store.Node{nodeWithKeys("a", ready, 4), nodeWithKeys("b", ready, 4, 3)}, "on b:"},
		"two have the old one":     {[]*store.Node{nodeWithKeys("z", ready, 3), nodeWithKeys("a", ready, 3)}, "on a, z:"},
		"one that is given up":     {[]*store.Node{nodeWithKeys("a", ready, 4), nodeWithKeys("b", down, 3)}, ""},
		"one that has told none":   {[]*store.Node{nodeWithKeys("a", ready, 4), nodeWithKeys("b", ready)}, ""},
	} {
		cluster, now := &store.Cluster{KeyEpoch: 4}, time.Now()
		err := RotateKeys(cluster, c.nodes, now)
		switch {
		case c.late == "" && (err != nil || cluster.KeyEpoch != 5 || !cluster.KeyEpochSince.Equal(now)):
			t.Errorf("%s: %v, %+v", what, err, cluster)
		case c.late != "" && (!errdefs.IsConflict(err) || !strings.Contains(err.Error(), c.late) || cluster.KeyEpoch != 4):
			t.Errorf("%s: %v, epoch %d", what, err, cluster.KeyEpoch)
		}
	}
}

// A node that never finishes a rotation does not prevent the next one.
func TestKeyRotationTimeout(t *testing.T) {
	for since, want := range map[time.Duration]uint64{DefaultKeyLife + time.Hour: 4, DefaultKeyLife + keyTimeout: 5} {
		s, p := storetest.New()
		storetest.Create(t, s, p, &store.Cluster{KeyEpoch: 4, KeyEpochSince: time.Now().Add(-since)}, nodeWithKeys("a", swarm.NodeStateReady, 3))
		again, err := NewEncryption(s, p, slog.New(slog.DiscardHandler)).Round(t.Context())
		noError(t, err)
		s.View(func(v *store.View) {
			if got := v.Cluster().KeyEpoch; got != want {
				t.Errorf("%v after the last rotation: epoch %d, want %d", since, got, want)
			}
		})
		if want == 4 && again.IsZero() {
			t.Error("no retry is scheduled")
		}
	}
}

func TestEncryptedIngress(t *testing.T) {
	for value, want := range map[string]bool{"": false, store.EncryptOptIn: false, store.EncryptAll: true} {
		f := InitConfig{}
		f.Request.Spec.Labels = map[string]string{label.Encrypt: value}
		found, err := InitCluster(t.Context(), f)
		noError(t, err)
		for _, c := range found.Batch.Changes {
			if n, ok := c.Object.(*store.Network); ok && n.Encrypted() != want {
				t.Errorf("%q: encrypted %v", value, n.Encrypted())
			}
		}
	}
}
