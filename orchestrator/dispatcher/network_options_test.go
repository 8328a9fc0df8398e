package dispatcher

import (
	"maps"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/dispatcher/dispatchertest"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestNodesGetOptions(t *testing.T) {
	w, want := newTestCluster(t), map[string]string{protocol.OptionMTU: "1400"}
	w.Change(func(tx *store.Tx) {
		n := *tx.Network(dispatchertest.UserNet)
		n.Spec.DriverConfiguration = &swarm.Driver{Options: want}
		n.DriverState.Options = map[string]string{"com.docker.network.driver.overlay.vxlanid_list": "4097"}
		tx.Update(&n)
	})
	w.Add(dispatchertest.Task("d1", "db", "n2", 13, swarm.TaskStateRunning))
	r := newReplica()
	err := w.serveNode(Config{}, "n2").session(protocol.SessionRequest{}, func(m protocol.Message) bool {
		r.apply(t, &m)
		return !maps.Equal(r.networks[dispatchertest.UserNet].Options, want)
	})
	if err != nil {
		t.Fatalf("got %v, want %v: %v", r.networks[dispatchertest.UserNet].Options, want, err)
	}
}
