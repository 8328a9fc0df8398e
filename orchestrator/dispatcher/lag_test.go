package dispatcher

import (
	"context"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/dispatcher/dispatchertest"
	"github.com/meshd/meshd/orchestrator/protocol"
)

func (w *testCluster) watched(d *Dispatcher) (nodes []string, lags map[string]Lag) {
	w.T.Helper()
	nodes, all, err := d.Lags(context.Background())
	if err != nil {
		w.T.Fatal(err)
	}
	lags = map[string]Lag{}
	for _, l := range all {
		lags[l.Node+" "+l.Network] = l
	}
	return nodes, lags
}

func TestLags(t *testing.T) {
	w := newTestCluster(t)
	w.Add(dispatchertest.Task("w1", "web", "n1", 11, swarm.TaskStateRunning))
	w.Add(dispatchertest.Task("w2", "web", "n2", 12, swarm.TaskStateRunning))
	d := w.start(Config{})
	revisions := map[string]uint64{}
	tasks := func(m *protocol.Message) bool { return m.Tasks != nil }
	for _, node := range []string{"n1", "n2"} {
		for _, n := range connect(t, d, node).until("the tasks", tasks).Networks {
			revisions[n.ID] = n.Revision
		}
		d.liveness.Ack(node, protocol.Ack{Networks: revisions})
	}
	if nodes, lags := w.watched(d); len(nodes) != 2 || len(lags) != 0 {
		t.Fatalf("after both nodes acknowledged: nodes %v, lags %v", nodes, lags)
	}

	before := time.Now()
	w.Set("w1", swarm.TaskStateRunning, swarm.TaskStateShutdown)
	_, lags := w.watched(d)
	l, late := lags["n2 "+dispatchertest.UserNet]
	if !late || l.Held != revisions[dispatchertest.UserNet] || l.Revision != w.Index() || l.Since.Before(before) {
		t.Errorf("n2 has not acknowledged revision %d: %+v in %v", w.Index(), l, lags)
	}
	d.liveness.Ack("n1", protocol.Ack{Networks: map[string]uint64{dispatchertest.MeshNet: w.Index(), dispatchertest.UserNet: w.Index()}})
	_, lags = w.watched(d)
	if _, late := lags["n1 "+dispatchertest.UserNet]; late || lags["n2 "+dispatchertest.UserNet] != l {
		t.Errorf("after n1 acknowledged, n2 lags since %v: %+v", l.Since, lags)
	}
	// Later changes do not change the start of the lag.
	w.Set("w2", swarm.TaskStateRunning, swarm.TaskStateShutdown)
	if _, lags = w.watched(d); !lags["n2 "+dispatchertest.UserNet].Since.Equal(l.Since) || lags["n2 "+dispatchertest.UserNet].Revision != w.Index() {
		t.Errorf("n2 lags since %v, not %+v", l.Since, lags["n2 "+dispatchertest.UserNet])
	}
}
