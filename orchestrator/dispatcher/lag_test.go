package dispatcher

import (
	"context"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
)

func (w *testCluster) watched(d *Dispatcher) (nodes []string, lags map[string]Lag) {
	w.t.Helper()
	nodes, all, err := d.Lags(context.Background())
	if err != nil {
		w.t.Fatal(err)
	}
	lags = map[string]Lag{}
	for _, l := range all {
		lags[l.Node+" "+l.Network] = l
	}
	return nodes, lags
}

func TestLags(t *testing.T) {
	w := newTestCluster(t)
	w.add(task("w1", "web", "n1", 11, swarm.TaskStateRunning))
	w.add(task("w2", "web", "n2", 12, swarm.TaskStateRunning))
	d := w.start(Config{})
	revisions := map[string]uint64{}
	tasks := func(m *protocol.Message) bool { return m.Tasks != nil }
	for _, node := range []string{"n1", "n2"} {
		for _, n := range connect(t, d, node).until("the tasks", tasks).Networks {
			revisions[n.ID] = n.Revision
		}
		d.liveness.Ack(node, revisions)
	}
	if nodes, lags := w.watched(d); len(nodes) != 2 || len(lags) != 0 {
		t.Fatalf("after both nodes acknowledged: nodes %v, lags %v", nodes, lags)
	}

	before := time.Now()
	w.set("w1", swarm.TaskStateRunning, swarm.TaskStateShutdown)
	_, lags := w.watched(d)
	l, late := lags["n2 "+userNet]
	if !late || l.Held != revisions[userNet] || l.Revision != w.index() || l.Since.Before(before) {
		t.Errorf("n2 has not acknowledged revision %d: %+v in %v", w.index(), l, lags)
	}
	d.liveness.Ack("n1", map[string]uint64{meshNet: w.index(), userNet: w.index()})
	_, lags = w.watched(d)
	if _, late := lags["n1 "+userNet]; late || lags["n2 "+userNet] != l {
		t.Errorf("after n1 acknowledged, n2 lags since %v: %+v", l.Since, lags)
	}
	// Later changes do not change the start of the lag.
	w.set("w2", swarm.TaskStateRunning, swarm.TaskStateShutdown)
	if _, lags = w.watched(d); !lags["n2 "+userNet].Since.Equal(l.Since) || lags["n2 "+userNet].Revision != w.index() {
		t.Errorf("n2 lags since %v, not %+v", l.Since, lags["n2 "+userNet])
	}
}
