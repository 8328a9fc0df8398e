package dashboard

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/observe"
	"github.com/meshd/meshd/orchestrator/store"
)

// Extreme values from one node must not break JSON encoding, which would end the streams of all dashboards.
func TestLoadCanBeEncoded(t *testing.T) {
	for _, l := range []observe.Load{{}, {BusySeconds: math.MaxFloat64, AllSeconds: math.MaxFloat64}} {
		got := loadOf(observe.Load{BusySeconds: -l.BusySeconds, AllSeconds: -l.AllSeconds}, l)
		if _, err := json.Marshal(got); err != nil || got.CPU != 0 {
			t.Errorf("%+v: %+v, %v", l, got, err)
		}
	}
}

// Each second, node0 balances 10 new connections to web0: 8 from web1 and 2 from outside.
func TestMeter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSource(t, 3, 2, 2)
		var down store.Node
		s.store.View(func(v *store.View) { down = *v.Node("node2") })
		down.Status.State = swarm.NodeStateDown
		s.set(&down)
		began, calls := time.Now(), 0
		var m Meter
		ask := func(_ context.Context, n *store.Node) (observe.Activity, error) {
			if n.ID != "node0" {
				return observe.Activity{}, errors.New("no answer")
			}
			calls++
			seconds := time.Since(began).Seconds()
			return observe.Activity{
				Load: observe.Load{AllSeconds: 100 + 4*seconds, BusySeconds: 50 + seconds, MemoryUsed: 1, MemoryTotal: 2},
				Traffic: []observe.Traffic{
					{Way: "a", Service: "web0", Connections: 1000 + uint64(10*seconds), Failures: uint64(seconds), Clients: []observe.Client{
						{Origin: "container", Service: "service1", Port: 80, Open: 3, Recent: 80}, {Origin: "outside", Port: 80, Recent: 20},
					}},
					{Way: "b", Service: "removed", Connections: 5, Clients: []observe.Client{{Origin: "outside", Open: 1}}},
				},
			}, nil
		}
		want := Activity{
			Nodes: map[string]Load{"node0": {CPU: 0.25, MemoryUsed: 1, MemoryTotal: 2}, "node1": {Error: "no answer"}},
			Edges: []Edge{
				{From: "service/service1", To: "service/service0", Port: 80, Open: 3, Rate: 8, Failures: 0.8},
				{From: "outside", To: "service/service0", Port: 80, Rate: 2, Failures: 0.2},
			},
		}
		for round := range 3 {
			got, err := m.Next(t.Context(), s.store, ask)
			if err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("round %d: got %+v, %v, want %+v", round, got, err, want)
			}
		}
		if took := time.Since(began); took != firstInterval+2*activityInterval || calls != 4 {
			t.Errorf("%d calls in %v", calls, took)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := m.Next(ctx, s.store, ask); err == nil {
			t.Error("no error after the client has left")
		}
	})
}
