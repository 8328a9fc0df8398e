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
	"github.com/meshd/meshd/meshd/routing/measure"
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

func TestRequestsByHostName(t *testing.T) {
	type routes = map[string]observe.Requests
	web := func(total, failed uint64) observe.Requests {
		return observe.Requests{Service: "web0", Total: total, Failed: failed}
	}
	s := newSource(t, 1, 1, 1)
	for name, c := range map[string]struct {
		before, now    routes
		rate, failures float64
	}{
		"two routes":      {routes{"a": web(100, 5), "b": web(1, 0)}, routes{"a": web(110, 10), "b": web(6, 0)}, 3, 1},
		"first requests":  {routes{}, routes{"a": web(5, 0)}, 1, 0},
		"route removed":   {routes{"a": web(100, 0), "b": web(900, 0)}, routes{"a": web(105, 0)}, 1, 0},
		"proxy restarted": {routes{"a": web(100, 9)}, routes{"a": web(10, 0)}, 2, 0},
		"no baseline":     {nil, routes{"a": web(9000, 0)}, 0, 0},
		"idle":            {routes{"a": web(7, 1)}, routes{"a": web(7, 1)}, 0, 0},
		"service removed": {routes{}, routes{"a": {Service: "gone", Total: 5}}, 0, 0},
	} {
		at := func(second int64, r routes) map[string]sample {
			return map[string]sample{"node0": {Activity: observe.Activity{Routes: r}, at: time.Unix(second, 0)}}
		}
		want := []Edge{}
		if c.rate > 0 {
			want = append(want, Edge{From: "http", To: "service/service0", Rate: c.rate, Failures: c.failures})
		}
		s.store.View(func(v *store.View) {
			if got := compare(v, at(0, c.before), at(5, c.now)).Edges; !reflect.DeepEqual(got, want) {
				t.Errorf("%s: got %+v, want %+v", name, got, want)
			}
		})
	}
}

func TestCallsBetweenServices(t *testing.T) {
	call := measure.Sample{Key: measure.Key{Service: "web0", Caller: "web1"}, Seconds: 50}
	call.Results[measure.Succeeded], call.Results[measure.Failed], call.Buckets[0] = 75, 25, 100
	node := sample{Activity: observe.Activity{Samples: []measure.Sample{call, {Key: measure.Key{Service: "gone"}}}}}
	newSource(t, 2, 2, 2).store.View(func(v *store.View) {
		got := compare(v, nil, map[string]sample{"node0": node, "node1": node}).Edges
		if len(got) != 1 || got[0].From != "service/service1" || got[0].Rate != 4 || got[0].Failures != 1 || got[0].Requests.P95 == 0 {
			t.Errorf("got %+v, want 4 calls a second from service1, with 1 failure and a latency", got)
		}
	})
}
